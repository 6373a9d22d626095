//go:build linux && !client

package main

import (
	"net"

	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/resourcemetrics"
)

func resourceMetricsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "resource-metrics",
		Short: "Serve the CPU and memory usage of nodes and pods; runs in a pod",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			api, err := rest.InClusterConfig()
			if err != nil {
				return err
			}
			listener, err := net.Listen("tcp", ":8443")
			if err != nil {
				return err
			}
			return resourcemetrics.Run(c.Context(), resourcemetrics.Config{API: api, ScrapeAccount: "xebec-resource-metrics-scraper", Listener: listener, Logger: newLogger()})
		},
	}
}

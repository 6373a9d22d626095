//go:build linux && !client

package main

import (
	"net"
	"os"

	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/metrics"
	"github.com/xebec-io/xebec/internal/linux/resident"
)

func metricsCommand() *cobra.Command {
	var cfg metrics.Config
	c := &cobra.Command{
		Use:   "metrics",
		Short: "Keep the history of metrics and raise alerts; runs in a pod",
		Args:  cobra.NoArgs,
	}
	c.Flags().StringVar(&cfg.Namespace, "namespace", "kube-system", "namespace of the add-on's objects")
	c.Flags().StringVar(&cfg.Dir, "data-dir", "/data", "directory of the history")
	address := c.Flags().String("address", ":8443", "host:port to serve on")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if cfg.API, err = rest.InClusterConfig(); err != nil {
			return err
		}
		if cfg.Pod, err = os.Hostname(); err != nil {
			return err
		}
		if err := useBundledRoots(); err != nil {
			return err
		}
		if cfg.Listener, err = net.Listen("tcp", *address); err != nil {
			return err
		}
		cfg.Logger = newLogger()
		go resident.ReleaseWhenQuiet(c.Context())
		return metrics.Run(c.Context(), cfg)
	}
	return c
}

//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/logs"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/linux/resident"
)

func logStoreCommand() *cobra.Command {
	var cfg logs.Config
	c := &cobra.Command{
		Use:   "log-store",
		Short: "Keep, search and forward the logs of a node; runs in a pod",
		Args:  cobra.NoArgs,
	}
	f := c.Flags()
	f.StringVar(&cfg.Node, "node", "", "name of the node")
	f.StringVar(&cfg.Namespace, "namespace", "kube-system", "namespace of the add-on")
	f.StringVar(&cfg.Address, "address", ":8443", "host:port of the API")
	f.StringVar(&cfg.MetricsAddress, "metrics-address", ":8080", "host:port of /metrics")
	f.StringVar(&cfg.PodLogsDir, "pod-logs-dir", "/var/log/pods", "the kubelet's directory of container logs")
	f.StringVar(&cfg.DataDir, "data-dir", "/data", "directory of the store")
	f.StringVar(&cfg.ReceiversFile, "receivers", "/etc/xebec-logs/receivers.yaml", "file that lists the receivers to forward to")
	f.DurationVar(&cfg.MaxAge, "max-age", 7*24*time.Hour, "how long lines are kept")
	maxSize := f.String("max-size", "1Gi", "disk space of the store, above which the oldest lines are deleted")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if cfg.Node == "" {
			return errors.New("--node is required")
		}
		size, err := resource.ParseQuantity(*maxSize)
		if err != nil {
			return fmt.Errorf("--max-size: %w", err)
		}
		if cfg.API, err = rest.InClusterConfig(); err != nil {
			return err
		}
		if err := useBundledRoots(); err != nil {
			return err
		}
		cfg.MaxBytes, cfg.Confined, cfg.Logger = size.Value(), onmasters.InThisPod(), newLogger()
		go func() { _ = resident.ReleaseWhenQuiet(c.Context()) }() // It ends with the process.
		return logs.Run(c.Context(), cfg)
	}
	return c
}

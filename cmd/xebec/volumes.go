//go:build linux && !client

package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/addons/volumes"
)

func volumesCommand() *cobra.Command {
	var cfg volumes.Config
	c := &cobra.Command{
		Use:   "volumes",
		Short: "Provide the built-in persistent volumes of a node; runs in a pod",
		Args:  cobra.NoArgs,
	}
	c.Flags().StringVar(&cfg.Node, "node", "", "name of the node")
	c.Flags().StringVar(&cfg.KubeletDir, "kubelet-dir", "/var/lib/kubelet", "the kubelet's directory on the host, which also holds the volumes")
	csiOnly := c.Flags().Bool("csi-only", false, "serve only the CSI socket, without a cluster and outside a pod")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if cfg.Node == "" {
			return errors.New("--node is required")
		}
		if !*csiOnly {
			if cfg.API, cfg.Namespace, err = volumes.EnterHost(); err != nil {
				return err
			}
		}
		cfg.Logger = newLogger()
		return volumes.Run(c.Context(), cfg)
	}
	return c
}

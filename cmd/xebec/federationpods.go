//go:build linux && !client

package main

import (
	"net"

	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
)

func federationLinkCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "federation-link",
		Short: "Connect a node to the other clusters of its federation; runs in a pod",
		Args:  cobra.NoArgs,
	}
	node := c.Flags().String("node", "", "name of this node")
	keyFile := c.Flags().String("key-file", "wireguard.key", "private WireGuard key; created if it is missing")
	_ = c.MarkFlagRequired("node") // It fails only for an unknown flag.
	c.RunE = func(c *cobra.Command, _ []string) error {
		config, err := rest.InClusterConfig()
		if err != nil {
			return err
		}
		return federation.RunLink(c.Context(), config, *node, *keyFile, newLogger())
	}
	return c
}

func federationRelayCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "federation-relay",
		Short: "Let the users of a federation's hub read its members; runs in a pod",
		Args:  cobra.NoArgs,
	}
	address := c.Flags().String("address", ":8443", "host:port to serve HTTPS on")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if onmasters.InThisPod() {
			<-c.Context().Done()
			return nil
		}
		config, err := rest.InClusterConfig()
		if err != nil {
			return err
		}
		listener, err := net.Listen("tcp", *address)
		if err != nil {
			return err
		}
		return federation.RunRelay(c.Context(), config, listener, newLogger())
	}
	return c
}

//go:build linux && !client

package main

import (
	"net"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/client/balancer"
)

func balancerCommand() *cobra.Command {
	var (
		listen, ca string
		masters    []string
	)
	c := &cobra.Command{
		Use:     "balancer",
		Short:   "Run a TCP load balancer in front of the masters' API",
		Example: "  xebec balancer --masters 192.0.2.11:6443,192.0.2.12:6443 --certificate-authority ca.crt",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			check, err := bootstrap.HealthCheck(ca)
			if err != nil {
				return err
			}
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			return balancer.New(balancer.Config{Listener: l, Backends: masters, Check: check, Logger: newLogger()}).Run(cmd.Context())
		},
	}
	f := c.Flags()
	f.StringVar(&listen, "listen", "127.0.0.1:6443", "address on which to accept client connections")
	f.StringSliceVar(&masters, "masters", nil, "API addresses of the masters, as HOST:PORT")
	f.StringVar(&ca, "certificate-authority", "", "CA bundle for verifying the masters' certificates in health checks")
	required(c, "masters", "certificate-authority")
	return c
}

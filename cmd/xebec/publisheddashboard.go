//go:build linux && !client

package main

import (
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/addons/dashboard"
)

func publishedDashboardCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "published-dashboard",
		Short: "Serve the dashboard to users who sign in with a token or OIDC; runs in a pod",
		Args:  cobra.NoArgs,
	}
	address := c.Flags().String("address", ":8080", "host:port to serve HTTP on")
	caDir := c.Flags().String("ca-dir", "/etc/cluster", "directory with the cluster's ca.crt")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := useBundledRoots(); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", *address)
		if err != nil {
			return err
		}
		defer listener.Close()
		const name = "xebec"
		server, err := dashboard.New(dashboard.Config{
			Listener: listener, Published: true, Logger: newLogger(),
			Kubeconfig: &api.Config{
				CurrentContext: name,
				Contexts:       map[string]*api.Context{name: {Cluster: name}},
				Clusters: map[string]*api.Cluster{name: {
					Server:               "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
					CertificateAuthority: filepath.Join(*caDir, "ca.crt"),
				}},
			},
			OIDC: dashboard.OIDC{
				Issuer: os.Getenv("OIDC_ISSUER"), ClientID: os.Getenv("OIDC_CLIENT_ID"), ClientSecret: os.Getenv("OIDC_CLIENT_SECRET"),
				Scopes: os.Getenv("OIDC_SCOPES"), CA: os.Getenv("OIDC_CA"),
			},
		})
		if err != nil {
			return err
		}
		return server.Run(c.Context())
	}
	return c
}

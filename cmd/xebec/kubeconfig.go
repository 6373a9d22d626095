package main

import (
	"context"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func kubeconfigCommand() *cobra.Command {
	var (
		target access.Target
		server string
	)
	c := &cobra.Command{
		Use:     "kubeconfig",
		Short:   "Print the administrator's kubeconfig, with a context for each master",
		Example: "  xebec kubeconfig > cluster.conf && kubectl --kubeconfig cluster.conf get nodes",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			k, err := workstationKubeconfig(c.Context(), target, server)
			if err != nil {
				return err
			}
			return printKubeconfig(c, k)
		},
	}
	target.AddFlags(c.Flags())
	addServerFlag(c, &server)
	return c
}

func addServerFlag(c *cobra.Command, server *string) {
	c.Flags().StringVar(server, "server", "", "address of the API in the current context, such as a name given to --tls-san (default: the --api-address of the cluster, or a ready master)")
}

func workstationKubeconfig(ctx context.Context, target access.Target, server string) (*api.Config, error) {
	if k := upKubeconfig(target); k != nil && server == "" {
		return k, nil
	}
	from, err := target.Load()
	if err != nil {
		return nil, err
	}
	return bootstrap.WorkstationKubeconfig(ctx, from, server)
}

func printKubeconfig(c *cobra.Command, k *api.Config) error {
	text, err := clientcmd.Write(*k)
	if err != nil {
		return err
	}
	_, err = c.OutOrStdout().Write(text)
	return err
}

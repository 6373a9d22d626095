package main

import (
	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/cmd/xebec/internal/whycli"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func whyCommand() *cobra.Command {
	var o whycli.Options
	var target access.Target
	c := &cobra.Command{
		Use:   "why [KIND/NAME]",
		Short: "Find out why something does not work",
		Long: `Follows an object's owners and references to the first cause, and prints the cause, the evidence
and the next command. Without an argument it lists the problems of the cluster, or of the namespace
given with -n. With --from and --to it says whether a connection is allowed.

It only reads, and only with your permissions.`,
		Example: "  xebec why\n  xebec why deploy/web -n shop\n  xebec why --from pod/client --to service/web:80",
		Args:    cobra.MaximumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			o.Args, o.Kubeconfig = args, func() (*api.Config, error) { return kubeconfigWithMasters(target) }
			return whycli.Run(c.Context(), o, c.OutOrStdout())
		},
	}
	f := c.Flags()
	target.AddFlags(f)
	f.StringVarP(&o.Namespace, "namespace", "n", "", "namespace of the objects (default: that of the kubeconfig's context; all when problems are listed)")
	f.StringVar(&o.From, "from", "", "source of a connection, as [NAMESPACE/]pod/NAME")
	f.StringVar(&o.To, "to", "", "destination of a connection, a pod or Service, as [NAMESPACE/]KIND/NAME[:PORT[/PROTOCOL]]")
	f.StringVarP(&o.Output, "output", "o", "text", "output format: text or json")
	return c
}

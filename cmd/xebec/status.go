package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func statusCommand() *cobra.Command {
	var (
		target access.Target
		output string
		check  bool
	)
	c := &cobra.Command{
		Use:     "status",
		Short:   "Show masters, fault tolerance, nodes, failing components and alerts",
		Example: "  xebec status\n  xebec status --kubeconfig cluster.conf\n  xebec status --check -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("unknown --output %q: use text or json", output)
			}
			o := bootstrap.StatusOptions{Dir: target.Dir, JSON: output == "json", Check: check}
			if _, isUp := upCluster(target); isUp {
				return bootstrap.WriteStatus(c.Context(), o, c.OutOrStdout())
			}
			if err := bootstrap.CheckHost(target.Dir); err != nil && target.Kubeconfig == "" {
				c.PrintErrln("warning:", err)
			}
			var err error
			if o.Kubeconfig, err = target.Load(); err != nil {
				return err
			}
			return bootstrap.WriteStatus(c.Context(), o, c.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	c.Flags().BoolVar(&check, "check", false, "exit with 1 if the cluster is not healthy")
	return c
}

// upCluster returns the cluster of `xebec up` that the target means, if the user can read its keys.
func upCluster(target access.Target) (bootstrap.Config, bool) {
	c, err := bootstrap.Load(target.Dir)
	if err == nil {
		_, err = bootstrap.Kubeconfig(c)
	}
	return c, err == nil && target.Kubeconfig == ""
}

// kubeconfigWithMasters loads the target's kubeconfig. For a cluster of `xebec up` it also names the
// masters, which can then be reached without a quorum.
func kubeconfigWithMasters(target access.Target) (*api.Config, error) {
	if up, isUp := upCluster(target); isUp {
		return bootstrap.KubeconfigWithMasters(up)
	}
	return target.Load()
}

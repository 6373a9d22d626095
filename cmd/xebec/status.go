package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/membercli"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func statusCommand() *cobra.Command {
	var (
		target access.Target
		etcd   storeClientFlags
		output string
		check  bool
	)
	c := &cobra.Command{
		Use:     "status",
		Short:   "Show masters, fault tolerance, nodes, failing components and alerts",
		Example: "  xebec status\n  xebec status --kubeconfig cluster.conf\n  xebec status --check -o json\n  xebec status --endpoints 10.0.0.1:2379",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("unknown --output %q: use text or json", output)
			}
			if slices.ContainsFunc([]string{"endpoints", "user", "cacert", "cert", "key"}, c.Flags().Changed) {
				return storeStatus(c, &etcd, output == "json", check)
			}
			o := bootstrap.StatusOptions{Dir: target.Dir, JSON: output == "json", Check: check}
			if upKubeconfig(target) != nil {
				return bootstrap.WriteStatus(c.Context(), o, c.OutOrStdout())
			}
			if err := checkHost(target.Dir); err != nil && target.Kubeconfig == "" {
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
	etcd.add(c.Flags())
	c.Flags().Lookup("endpoints").Usage = "if given, show only the store with these client addresses"
	c.MarkFlagsMutuallyExclusive("endpoints", "kubeconfig")
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	c.Flags().BoolVar(&check, "check", false, "exit with 1 if the cluster is not healthy")
	return c
}

// storeStatus shows a store through the etcd API.
func storeStatus(c *cobra.Command, etcd *storeClientFlags, asJSON, check bool) error {
	config, err := etcd.config()
	if err != nil {
		return err
	}
	s, err := membercli.ThroughEtcdAPI(c.Context(), config)
	if err != nil {
		return err
	}
	healthy, err := s.Status(c.OutOrStdout(), asJSON)
	if err == nil && check && !healthy {
		err = errors.New("the store is not healthy")
	}
	return errors.Join(err, s.Close())
}

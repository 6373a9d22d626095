//go:build linux && !client

package main

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/membercli"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func memberCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "member",
		Short: "List and change the members of a store",
		Long: `List and change the members of the masters' store, an "xebec store" cluster or an etcd cluster.

On a master, or with --kubeconfig or --dir, these commands go through the masters' API. Otherwise they
use the etcd API at --endpoints. Each change states the fault tolerance before and after it, and is
refused if the store would lose its quorum. A member is named by its name or its ID.`,
	}
	var (
		urls         []string
		voter, force bool
	)
	list := withMembers(&cobra.Command{
		Use: "list", Short: "List the members and the fault tolerance", Example: "  xebec member list", Args: cobra.NoArgs,
	}, func(c *cobra.Command, s *membercli.Store, _ []string) error { return s.List(c.OutOrStdout()) })

	add := withMembers(&cobra.Command{
		Use:   "add NAME --peer-urls URL",
		Short: "Add a member to the cluster before starting it",
		Long: `Add a member to the cluster before starting it. It is a non-voting learner until "xebec member promote".
With --voter it counts toward the quorum immediately, although it is not running yet.`,
		Example: "  xebec member add d --peer-urls http://10.0.0.4:2380", Args: cobra.ExactArgs(1),
	}, func(c *cobra.Command, s *membercli.Store, args []string) error {
		return s.Add(c.Context(), c.OutOrStdout(), args[0], urls, voter, force)
	})
	add.Flags().StringSliceVar(&urls, "peer-urls", nil, "URLs at which the other members will reach the new one")
	add.Flags().BoolVar(&voter, "voter", false, "add a voter instead of a learner")
	required(add, "peer-urls")

	promote := withMembers(&cobra.Command{
		Use: "promote MEMBER", Short: "Make a learner a voter", Example: "  xebec member promote d", Args: cobra.ExactArgs(1),
	}, func(c *cobra.Command, s *membercli.Store, args []string) error {
		return s.Promote(c.Context(), c.OutOrStdout(), args[0], force)
	})

	remove := withMembers(&cobra.Command{
		Use:   "remove MEMBER",
		Short: "Remove a member permanently",
		Long: `Remove a member permanently. It stops, and can return only as a new member with an empty data
directory. To take a whole host out of a cluster, use "xebec remove".`,
		Example: "  xebec member remove d", Args: cobra.ExactArgs(1),
	}, func(c *cobra.Command, s *membercli.Store, args []string) error {
		return s.Remove(c.Context(), c.OutOrStdout(), args[0], force)
	})
	for _, change := range []*cobra.Command{add, promote, remove} {
		change.Flags().BoolVar(&force, "force", false, "request the change even if the store would lose its quorum; the members may still reject it")
	}
	c.AddCommand(list, add, promote, remove)
	return c
}

// withMembers gives a command the flags that name a store, and connects before it calls run.
func withMembers(c *cobra.Command, run func(*cobra.Command, *membercli.Store, []string) error) *cobra.Command {
	var (
		etcd   storeClientFlags
		target access.Target
	)
	etcd.add(c.Flags())
	target.AddFlags(c.Flags())
	connect := func() (*membercli.Store, error) {
		given := func(names ...string) bool { return slices.ContainsFunc(names, c.Flags().Changed) }
		if !given("endpoints", "user", "cacert", "cert", "key") && (given("dir", "kubeconfig") || bootstrap.IsHost(target.Dir)) {
			return membercli.ThroughMaster(c.Context(), target)
		}
		config, err := etcd.config()
		if err != nil {
			return nil, err
		}
		return membercli.ThroughEtcdAPI(c.Context(), config)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		s, err := connect()
		if err != nil {
			return err
		}
		return errors.Join(run(c, s, args), s.Close())
	}
	return c
}

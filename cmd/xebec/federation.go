//go:build linux && !client

package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/linux/resident"
)

func federationCommand() *cobra.Command {
	target := &federationTarget{}
	c := &cobra.Command{
		Use:     "federation",
		Short:   "Manage several clusters as one",
		Long:    "One cluster is the hub. The others connect to it and run what is placed on them, and keep running without it.",
		Example: "  xebec federation init\n  xebec federation token edge --label region=eu\n  xebec federation status",
	}
	target.AddFlags(c.PersistentFlags())
	c.AddCommand(
		federationInitCommand(target), federationTokenCommand(target), federationJoinCommand(target), federationResumeCommand(target),
		target.command(&cobra.Command{
			Use: "status", Short: "Show the members and Placements of a hub, or the connection of a member", Example: "  xebec federation status",
		}, func(c *cobra.Command, cluster federation.Cluster, _ []string) error {
			return federation.Status(c.Context(), cluster, c.OutOrStdout())
		}),
		target.command(&cobra.Command{
			Use: "leave", Short: "Take this cluster out of its federation; what was placed here keeps running", Example: "  xebec federation leave",
		}, func(c *cobra.Command, cluster federation.Cluster, _ []string) error {
			return federation.Leave(c.Context(), cluster, c.OutOrStdout())
		}),
		target.command(&cobra.Command{
			Use: "remove NAME", Short: "On the hub, remove a member and revoke its credential; what was placed there keeps running",
			Example: "  xebec federation remove edge", Args: cobra.ExactArgs(1),
		}, func(c *cobra.Command, cluster federation.Cluster, args []string) error {
			return federation.Remove(c.Context(), cluster, args[0])
		}),
		target.service("hub", "Run the hub's controller; needed only after init --no-pods", federation.RunHub),
		target.service("agent", "Run a member's agent; needed only after join --no-pods", federation.RunAgent),
	)
	return c
}

// federationTarget is the cluster that a subcommand works on.
type federationTarget struct{ access.Target }

func (t *federationTarget) command(c *cobra.Command, run func(*cobra.Command, federation.Cluster, []string) error) *cobra.Command {
	if c.Args == nil {
		c.Args = cobra.NoArgs
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		cluster, err := t.Connect(c.Context())
		if err != nil {
			return err
		}
		return run(c, federation.Cluster{API: cluster.REST}, args)
	}
	return c
}

// service returns a command that runs until it is stopped, usually in a pod.
func (t *federationTarget) service(name, short string, run func(context.Context, federation.Cluster, *slog.Logger) error) *cobra.Command {
	return trimmed(&cobra.Command{
		Use: name, Short: short, Example: "  xebec federation " + name + " --kubeconfig admin.conf", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if onmasters.InThisPod() {
				<-c.Context().Done()
				return nil
			}
			config, err := rest.InClusterConfig()
			if err != nil || c.Flags().Changed("kubeconfig") || c.Flags().Changed("dir") {
				cluster, err := t.Connect(c.Context())
				if err != nil {
					return err
				}
				config = cluster.REST
			}
			go resident.ReleaseWhenQuiet(c.Context()) // ends with the process
			return run(c.Context(), federation.Cluster{API: config}, newLogger())
		},
	})
}

func federationInitCommand(target *federationTarget) *cobra.Command {
	var o federation.InitOptions
	c := target.command(&cobra.Command{
		Use:     "init",
		Short:   "Make this cluster the hub, and its first member",
		Example: "  xebec federation init\n  xebec federation init --name paris --label region=eu",
	}, func(c *cobra.Command, cluster federation.Cluster, _ []string) error {
		if err := federation.Init(c.Context(), cluster, o, c.OutOrStdout()); err != nil {
			return err
		}
		fmt.Fprintln(c.OutOrStdout(), "It is the hub. To add a cluster, run: xebec federation token NAME")
		return nil
	})
	c.Flags().StringVar(&o.Name, "name", "", `name of the hub as a member (default "hub")`)
	c.Flags().StringToStringVar(&o.Labels, "label", nil, "label by which Placements can select the hub, as KEY=VALUE")
	c.Flags().Func("allowed-ranges", "`ranges` within which new members may have their pods and Services (default: unchanged; at first, all private ranges)", appendRanges(&o.AllowedRanges))
	addFederationJoinFlags(c.Flags(), &o.JoinOptions)
	return c
}

func federationTokenCommand(target *federationTarget) *cobra.Command {
	var o federation.TokenOptions
	c := target.command(&cobra.Command{
		Use:     "token [NAME]",
		Short:   "On the hub, print the command that joins another cluster",
		Long:    "The token joins one cluster under one name, once. \"remove NAME\" revokes it.\nFor an existing member, this command revokes its credential at once: it is disconnected until it joins again.",
		Example: "  xebec federation token edge --label region=eu\n  xebec federation token shop-17 --address hub.example.com:6443",
		Args:    cobra.MaximumNArgs(1),
	}, func(c *cobra.Command, cluster federation.Cluster, args []string) error {
		o.Name = strings.Join(args, "")
		token, err := federation.Token(c.Context(), cluster, o)
		if err == nil {
			_, err = fmt.Fprintln(c.OutOrStdout(), "xebec federation join", token)
		}
		return err
	})
	c.Flags().StringToStringVar(&o.Labels, "label", nil, "label by which Placements can select the member, as KEY=VALUE")
	c.Flags().StringSliceVar(&o.Addresses, "address", nil, "address of the hub's API as the member reaches it, as HOST:PORT (default: the kubeconfig's and the masters')")
	c.Flags().Func("ranges", "approve exactly these pod and Service `ranges` for the member (default: those that it has; for a new one, any that the hub allows)", appendRanges(&o.Ranges))
	c.Flags().DurationVar(&o.TTL, "ttl", 24*time.Hour, "how long the token is valid")
	return c
}

func federationJoinCommand(target *federationTarget) *cobra.Command {
	var o federation.JoinOptions
	c := target.command(&cobra.Command{
		Use:     "join [TOKEN]",
		Short:   "Make this cluster a member",
		Long:    "The token is from \"xebec federation token\" on the hub. Without one, the agent of a member is updated to this program's version.",
		Example: "  xebec federation join eyJtZW1iZXIi... --kubeconfig edge.conf",
		Args:    cobra.MaximumNArgs(1),
	}, func(c *cobra.Command, cluster federation.Cluster, args []string) error {
		return federation.Join(c.Context(), cluster, strings.Join(args, ""), o, c.OutOrStdout())
	})
	addFederationJoinFlags(c.Flags(), &o)
	return c
}

func appendRanges(list *[]netip.Prefix) func(string) error {
	return func(value string) error {
		for text := range strings.SplitSeq(value, ",") {
			p, err := netip.ParsePrefix(text)
			if err != nil {
				return err
			}
			*list = append(*list, p)
		}
		return nil
	}
}

func addFederationJoinFlags(f *pflag.FlagSet, o *federation.JoinOptions) {
	f.Func("cluster-cidr", "`ranges` of the cluster's pods (default: what Xebec or kubeadm has recorded)", appendRanges(&o.PodRanges))
	f.Func("service-cluster-ip-range", "`ranges` of the cluster's Services (default: its ServiceCIDRs)", appendRanges(&o.ServiceRanges))
	f.BoolVar(&o.PlacementOnly, "placement-only", false, "take no part in Services across clusters, so that address ranges may overlap")
	f.StringVar(&o.Image, "image", "", "image with xebec as its entry point, for nodes that are not Xebec's")
	f.BoolVar(&o.NoPods, "no-pods", false, "start no pods, and nothing in the masters; run \"xebec federation agent\", and on the hub \"xebec federation hub\", yourself")
}

func federationResumeCommand(target *federationTarget) *cobra.Command {
	var o federation.ResumeOptions
	c := target.command(&cobra.Command{
		Use:   "resume",
		Short: "After a restore of the hub, let it overwrite what is newer in the members",
		Long: `Members keep every object that was changed after the hub's backup was taken. Apply your current
manifests on the hub first: objects that then match need nothing more. This command lists the rest,
asks, and makes the members follow the hub again.`,
		Example: "  xebec federation resume\n  xebec federation resume --member edge -n shop --yes",
	}, func(c *cobra.Command, cluster federation.Cluster, _ []string) error {
		return federation.Resume(c.Context(), cluster, o, c.OutOrStdout())
	})
	c.Flags().StringVar(&o.Member, "member", "", "only the objects in this member")
	c.Flags().StringVarP(&o.Namespace, "namespace", "n", "", "only the objects in this namespace")
	o.Confirm = addConfirmation(c)
	return c
}

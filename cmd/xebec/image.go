//go:build linux && !client

package main

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

func imageCommand() *cobra.Command {
	c := &cobra.Command{Use: "image", Short: "Import, list and remove the container images of the nodes", Example: "  docker save my/app:1 | xebec image import -"}
	c.AddCommand(imageImportCommand(), imageListCommand(), imageRemoveCommand())
	return c
}

func imageImportCommand() *cobra.Command {
	var target access.Target
	var socket string
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Import an image archive into every node",
		Long: `Import an image archive into every node. The archive comes from docker save or an OCI tool, and may
be compressed with gzip or zstd. If FILE is -, it is read from standard input.

If some nodes fail, the others still get the images, and the command names the failed ones and exits
with 1. A node that lacks the images, such as one that joins later, gets them from another node.`,
		Example: "  docker save my/app:1 | xebec image import -\n  xebec image import --kubeconfig prod.conf app.tar.gz",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := importDestinations(cmd.Context(), target, socket)
			if err != nil {
				return err
			}
			var imported func([]ociimage.Record)
			if socket == "" {
				imported = func(records []ociimage.Record) { recordImport(cmd, target, records) }
			}
			return ociimage.Distribute(cmd.Context(), args[0], cmd.InOrStdin(), nodes, cmd.OutOrStdout(), imported)
		},
	}
	target.AddFlags(c.Flags())
	c.Flags().StringVar(&socket, "socket", "", "import only into the containerd that listens on this socket")
	return c
}

// recordImport only warns of a failure, because an import works without masters under `xebec up`,
// and for a user who may not write in kube-system.
func recordImport(cmd *cobra.Command, target access.Target, records []ociimage.Record) {
	cluster, err := target.Connect(cmd.Context())
	if err == nil {
		err = ociimage.AddRecords(cmd.Context(), cluster.Client, records)
	}
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: nodes that join later do not get these images until you repeat the import: %v\n", err)
	}
}

// importDestinations chooses the nodes that the flags mean. The nodes of `xebec up` are reached by
// their sockets where the user may use them, which also works while the masters are down.
func importDestinations(ctx context.Context, target access.Target, socket string) ([]ociimage.Destination, error) {
	if socket != "" {
		return []ociimage.Destination{ociimage.Local(socket, socket)}, nil
	}
	if cfg, err := bootstrap.Load(target.Dir); err == nil && target.Kubeconfig == "" && os.Geteuid() == 0 {
		var nodes []ociimage.Destination
		for _, r := range bootstrap.Runtimes(cfg) {
			nodes = append(nodes, ociimage.Local(r.Node, r.Socket))
		}
		return nodes, nil
	}
	_, nodes, err := imageNodes(ctx, target)
	var list []ociimage.Destination
	for _, n := range nodes {
		list = append(list, n.Destination())
	}
	return list, err
}

func imageListCommand() *cobra.Command {
	var target access.Target
	c := &cobra.Command{
		Use:   "list",
		Short: "List the images of all nodes",
		Long: `List the images of all nodes. A name has several rows if nodes have different content under it.

If some nodes fail, the command lists the images of the others, names the failed ones and exits with 1.`,
		Example: "  xebec image list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, nodes, err := imageNodes(cmd.Context(), target)
			if err != nil {
				return err
			}
			records, err := ociimage.ReadRecords(cmd.Context(), client)
			if err != nil {
				return err
			}
			return ociimage.List(cmd.Context(), nodes, records, cmd.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	return c
}

func imageRemoveCommand() *cobra.Command {
	var target access.Target
	var force bool
	c := &cobra.Command{
		Use:   "remove IMAGE...",
		Short: "Remove images from every node",
		Long: `Remove images from every node, and stop passing them on to new nodes. IMAGE is written as in a
pod. Other tags of the same image stay.

Nothing is removed if a pod that has not finished names one of the images, or if one is Xebec's own.
If some nodes fail, the others still remove the images, and the command names the failed ones and
exits with 1.`,
		Example: "  xebec image remove my/app:1",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, nodes, err := imageNodes(cmd.Context(), target)
			if err != nil {
				return err
			}
			return ociimage.Remove(cmd.Context(), client, nodes, args, force, cmd.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	c.Flags().BoolVar(&force, "force", false, "also remove images that pods use, and those of an earlier release of Xebec")
	return c
}

func imageNodes(ctx context.Context, target access.Target) (kubernetes.Interface, []ociimage.Node, error) {
	cluster, err := target.Connect(ctx)
	if err != nil {
		return nil, nil, err
	}
	nodes, err := ociimage.Nodes(ctx, cluster.REST, cluster.Client)
	return cluster.Client, nodes, err
}

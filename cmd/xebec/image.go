package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

func imageCommand() *cobra.Command {
	c := &cobra.Command{Use: "image", Short: "Copy container images to the nodes, without a registry", Example: "  docker save my/app:1 | xebec image import -"}
	c.AddCommand(imageImportCommand())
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
with 1. A node that joins later does not have the images: repeat the import.`,
		Example: "  docker save my/app:1 | xebec image import -\n  xebec image import --kubeconfig prod.conf app.tar.gz",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := importDestinations(cmd.Context(), target, socket)
			if err != nil {
				return err
			}
			return ociimage.Distribute(cmd.Context(), args[0], cmd.InOrStdin(), nodes, cmd.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	c.Flags().StringVar(&socket, "socket", "", "import only into the containerd that listens on this socket")
	return c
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
	cluster, err := target.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return ociimage.Nodes(ctx, cluster.REST, cluster.Client)
}

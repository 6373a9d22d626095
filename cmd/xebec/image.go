package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/ociimage"
)

func imageCommand() *cobra.Command {
	c := &cobra.Command{Use: "image", Short: "Copy container images to the nodes, without a registry", Example: "  docker save my/app:1 | xebec image import -"}
	c.AddCommand(imageImportCommand())
	return c
}

func imageImportCommand() *cobra.Command {
	var dir, socket string
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Import an image archive into every node",
		Long: `Import an image archive into every node. The archive comes from docker save or an OCI tool, and may
be compressed with gzip or zstd. If FILE is -, it is read from standard input.

If some nodes fail, the others still get the images, and the command names the failed ones and exits
with 1. A node that joins later does not have the images: repeat the import.`,
		Example: "  docker save my/app:1 | xebec image import -\n  xebec image import app.tar.gz",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes := []ociimage.Destination{ociimage.Local(socket, socket)}
			if socket == "" {
				cfg, err := bootstrap.Load(dir)
				if err != nil {
					return err
				}
				nodes = nil
				for _, r := range bootstrap.Runtimes(cfg) {
					nodes = append(nodes, ociimage.Local(r.Node, r.Socket))
				}
			}
			return ociimage.Distribute(cmd.Context(), args[0], cmd.InOrStdin(), nodes, cmd.OutOrStdout())
		},
	}
	addDirFlag(c, &dir)
	c.Flags().StringVar(&socket, "socket", "", "import only into the containerd that listens on this socket")
	return c
}

//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func certsCommand() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:     "certs",
		Short:   "List this host's certificates, with their expiry and next renewal",
		Example: "  sudo xebec certs",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return bootstrap.ListCertificates(dir, cmd.OutOrStdout())
		},
	}
	c.Flags().StringVar(&dir, "dir", access.DefaultDir, "state directory of this host, or of a cluster made by xebec up")
	return c
}

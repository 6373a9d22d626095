//go:build linux && !client

package main

import (
	"net"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/cmd/xebec/internal/hello"
)

func helloCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "hello",
		Short: "The example application: a web server on port 8080 that tells its pod and node",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := net.Listen("tcp", ":8080")
			if err != nil {
				return err
			}
			return hello.Serve(cmd.Context(), l)
		},
	}
}

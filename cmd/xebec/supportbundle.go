//go:build linux && !client

package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func supportBundleCommand() *cobra.Command {
	var (
		target access.Target
		config bootstrap.SupportConfig
	)
	c := &cobra.Command{
		Use:   "support-bundle",
		Short: "Collect logs, versions, status and findings into an archive, without secrets",
		Long: `Collect logs, versions, status and findings from all hosts into an archive, without secrets.

With -f, the hosts of a cluster file are read over SSH, which works even if the cluster is down.
Otherwise the sources are the API, the logs add-on and this machine, if it is a host of the cluster
or runs "xebec up". What cannot be collected is listed in errors.txt.`,
		Example: "  xebec support-bundle -f cluster.yaml\n  sudo xebec support-bundle\n  xebec support-bundle --kubeconfig cluster.conf --since 2h",
		Args:    cobra.NoArgs,
	}
	f := c.Flags()
	f.StringVarP(&config.File, "file", "f", "", "cluster file with the hosts to read over SSH")
	f.StringVarP(&config.Output, "output", "o", "", "archive to create (default xebec-support-TIME.tar.gz)")
	f.DurationVar(&config.Since, "since", 24*time.Hour, "age of the oldest lines to take from the journal and the logs add-on")
	sudoPassword := addSudoPassword(c)
	target.AddFlags(f)
	c.MarkFlagsMutuallyExclusive("file", "kubeconfig")
	c.MarkFlagsMutuallyExclusive("file", "dir")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if config.Since < time.Second {
			return errors.New("--since must be a duration of at least 1s, such as 2h")
		}
		if config.SudoPassword, err = sudoPassword(); err != nil {
			return err
		}
		// This machine may belong to another cluster than the kubeconfig's.
		if target.Kubeconfig == "" {
			config.Dir = target.Dir
		}
		config.Kubeconfig = func() (*api.Config, error) { return kubeconfigWithMasters(target) }
		return bootstrap.SupportBundle(c.Context(), config, c.OutOrStdout())
	}
	return c
}

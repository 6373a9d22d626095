package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func upgradeCommand() *cobra.Command {
	var (
		cfg          bootstrap.UpgradeConfig
		target       access.Target
		sudoPassword func() (string, error)
	)
	c := &cobra.Command{
		Use:   "upgrade",
		Short: "Roll a new version through masters, nodes and add-ons",
		Long: `Roll this program, or the one that --binary names, through the masters, the nodes and the add-ons.
Other pods keep running. A host that does not become healthy returns to its old program by itself, and
the others follow. If the command is interrupted, run it again.

The hosts are reached over SSH with --file, and otherwise through the API, with an administrator's
kubeconfig. A cluster of "xebec up" is upgraded in place.

Until --finalize, the hosts keep their old program and the old data format, and --rollback works.`,
		Example: "  ./xebec upgrade -f cluster.yaml\n  xebec upgrade --kubeconfig cluster.conf --binary ./xebec\n  xebec upgrade --rollback\n  xebec upgrade --finalize",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			cfg.Dir, cfg.Kubeconfig = target.Dir, target.Kubeconfig
			if cfg.SudoPassword, err = sudoPassword(); err != nil {
				return err
			}
			return bootstrap.Upgrade(c.Context(), cfg, c.OutOrStdout())
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVarP(&cfg.File, "file", "f", "", "cluster file whose hosts are upgraded over SSH")
	f.StringArrayVar(&cfg.Programs, "binary", nil, "the new program; repeat it for hosts of another architecture (default: this program, unless it is a client)")
	f.BoolVar(&cfg.Rollback, "rollback", false, "return to the program from before the last upgrade")
	f.BoolVar(&cfg.Finalize, "finalize", false, "delete the old programs and activate the newest data format; this cannot be undone")
	f.BoolVar(&cfg.DryRun, "dry-run", false, "only print the plan")
	f.DurationVar(&cfg.Timeout, "timeout", bootstrap.DefaultUpgradeTimeout, "how long a master or node may take to start, and then to become healthy")
	f.IntVar(&cfg.Parallel, "parallel", 1, "number of nodes to upgrade at a time, after the first")
	f.BoolVar(&cfg.Force, "force", false, "go on although hosts are unhealthy or masters are down; the API may be unavailable meanwhile")
	sudoPassword = addSudoPassword(c)
	target.AddFlags(f)
	cfg.Confirm = addConfirmation(c)
	return c
}

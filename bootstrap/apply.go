package bootstrap

import (
	"context"
	"io"

	"github.com/xebec-io/xebec/bootstrap/internal/apply"
	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
)

// ApplyConfig describes a run of Apply.
type ApplyConfig struct {
	File string // see docs/install/cluster-file.md
	// SettingNames are the flags of `xebec init`. CheckSetting returns an error for invalid values of
	// one, and which services have it.
	SettingNames []string
	CheckSetting func(name string, values []string) (master, node bool, err error)

	DryRun        bool
	Force         bool   // as in RemoveConfig
	Concurrency   int    // hosts at a time; 0: 30
	SudoPassword  string // empty: asked for on the terminal, if needed
	KubeconfigOut string // empty: none is written
	// Confirm is called after a plan that deletes or replaces something. Its error ends the run.
	Confirm func() error
}

// Apply makes the hosts of a cluster file match it, over SSH. It can be interrupted anywhere and run
// again.
func Apply(ctx context.Context, c ApplyConfig, progress io.Writer) error {
	file, err := clusterfile.Read(c.File)
	if err != nil {
		return err
	}
	return apply.Run(ctx, apply.Config{
		File: file, Flags: apply.Flags{Names: c.SettingNames, Check: c.CheckSetting},
		SSH:    remote.Config{SudoPassword: c.SudoPassword, Ask: remote.AskTerminal()},
		DryRun: c.DryRun, Force: c.Force, Concurrency: c.Concurrency, KubeconfigOut: c.KubeconfigOut, Confirm: c.Confirm,
	}, progress)
}

package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/internal/apis/access"
)

// DefaultUpgradeTimeout is the default of UpgradeConfig.Timeout.
const DefaultUpgradeTimeout = upgrade.DefaultTimeout

// UpgradeConfig selects a cluster and says what to do with it.
type UpgradeConfig struct {
	// File is a cluster file, whose hosts are reached over SSH. Without one, Dir and Kubeconfig select
	// a cluster of Up on this machine, or else a cluster whose hosts are reached through its API.
	File, Dir, Kubeconfig string
	SudoPassword          string

	// Programs are the paths of the new program, one for each architecture. Default: those in File,
	// and the running program.
	Programs []string

	Rollback, Finalize, DryRun bool
	Force                      bool          // go on although hosts are unhealthy
	Timeout                    time.Duration // for a service to become healthy
	Parallel                   int           // nodes at a time

	// Confirm is called after the plan is written. An error stops Upgrade before it changes anything.
	Confirm func() error
}

// Upgrade rolls a program through a cluster's masters, nodes and add-ons, without restarting other
// pods. If a host fails, all return to their old program. It can be interrupted and run again.
func Upgrade(ctx context.Context, c UpgradeConfig, progress io.Writer) error {
	switch {
	case c.Rollback && c.Finalize:
		return errors.New("choose one of --rollback and --finalize")
	case c.Timeout < 0 || c.Parallel < 0:
		return errors.New("--timeout and --parallel must not be negative")
	case c.File != "" && c.Kubeconfig != "":
		return errors.New("choose one of --file, for SSH, and --kubeconfig, for the API")
	case len(c.Programs) > 0 && c.File == "" && (c.Rollback || c.Finalize):
		return errors.New("--rollback and --finalize use the programs that the hosts have: leave out --binary")
	}
	run := upgrade.Config{
		Programs: c.Programs, Rollback: c.Rollback, Finalize: c.Finalize, DryRun: c.DryRun, Force: c.Force,
		Timeout: c.Timeout, Parallel: c.Parallel, Confirm: c.Confirm, Progress: progress,
	}
	if c.File != "" {
		file, err := clusterfile.Read(c.File)
		if err != nil {
			return err
		}
		dialer := remote.NewDialer(remote.Config{SSHConfig: file.SSHConfig, SudoPassword: c.SudoPassword, Ask: remote.AskTerminal(), Notices: progress})
		defer dialer.Close()
		return upgrade.OverSSH(ctx, upgrade.SSH{File: file, Dialer: dialer}, run)
	}
	if inPlace := upgradeOfUp(c.Dir); inPlace != nil && c.Kubeconfig == "" {
		return inPlace(ctx, run)
	}
	kubeconfig, err := access.Target{Dir: c.Dir, Kubeconfig: c.Kubeconfig}.Load()
	if err != nil {
		return err
	}
	return upgrade.OverAPI(ctx, kubeconfig, run)
}

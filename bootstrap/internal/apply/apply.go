// Package apply makes hosts match a cluster file, over SSH.
//
// [Run] surveys the hosts, makes a plan from what it finds, and has package agent carry it out on
// each host. It keeps no state of its own: the hosts' records and the cluster say what is left to
// do, so a run can be killed anywhere and repeated from any workstation.
//
// It promises that
//  1. it creates a cluster only if every host of the file responds and none has been set up;
//  2. it changes no host's services before all hosts that it will change have passed their checks;
//  3. it restarts one master at a time, and none that the quorum needs while another is down;
//  4. it deletes nothing without confirmation, and never a persistent volume.
package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/linux/sudo"
)

// Config describes a run.
type Config struct {
	File  *clusterfile.File
	Flags Flags
	// SSH is completed with the file's SSH configuration.
	SSH    remote.Config
	DryRun bool
	// Force is that of `xebec remove`.
	Force bool
	// Concurrency is how many hosts are worked on at a time. Default: 30.
	Concurrency int
	// KubeconfigOut, unless empty, is where the administrator's kubeconfig is written.
	KubeconfigOut string
	// Confirm is called before a plan that deletes or replaces something. Its error ends the run.
	Confirm func() error
}

// run is one call of Run.
type run struct {
	Config
	out      *printer
	dialer   *remote.Dialer
	programs *programs
	hosts    []*target
	// leavers are the hosts that earlier runs have set up and the file no longer lists, by name.
	leavers map[string]*target
	// cluster is nil until a master with a quorum has described it. via is that master.
	cluster *agent.Cluster
	via     *target
	// describeErr says why cluster is nil although there are masters.
	describeErr error
	changed     bool
	holdsLock   bool // that of the cluster
}

// Run applies the file, and writes the plan and each host's progress to w.
func Run(ctx context.Context, c Config, w io.Writer) error {
	start := time.Now()
	c.Concurrency = cmp.Or(c.Concurrency, 30)
	r := &run{Config: c, out: &printer{w: w}, programs: newPrograms(c.File.Programs), leavers: map[string]*target{}}
	var err error
	if r.hosts, err = newTargets(c.File, c.Flags); err != nil {
		return err
	}
	c.SSH.SSHConfig, c.SSH.Notices = c.File.SSHConfig, r.out
	r.dialer = remote.NewDialer(c.SSH)
	defer r.dialer.Close()

	if err := r.connect(ctx); err != nil {
		return fmt.Errorf("nothing was changed, because these hosts cannot be used:\n%w", err)
	}
	ctx, unlock := context.WithCancelCause(ctx)
	defer unlock(nil)
	if !c.DryRun {
		if err := r.lock(ctx, unlock); err != nil {
			return err
		}
	}
	// A plan may end where the cluster starts to respond or runs this build. The next one goes on.
	const maxPlans = 4
	for range maxPlans {
		p, err := r.round(ctx)
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w\nRun the same command again: it continues where it stopped", context.Cause(ctx))
		} else if err != nil {
			return err
		} else if !p.partial() || c.DryRun {
			return r.finish(ctx, time.Since(start))
		}
	}
	return errors.Join(errors.New("the hosts do not stay running with this build: see `xebec support-bundle -f` for their logs"), r.describeErr)
}

// round makes one plan and carries it out.
func (r *run) round(ctx context.Context) (*plan, error) {
	if err := r.survey(ctx); err != nil {
		return nil, err
	}
	p, err := newPlan(r.File, r.hosts, r.cluster, r.leavers)
	if errors.Is(err, errNoQuorum) {
		return nil, errors.Join(err, r.describeErr)
	} else if err != nil {
		return nil, fmt.Errorf("the file cannot be applied:\n%w", err)
	}
	if err := r.programs.check(p.newcomers()); err != nil {
		return nil, err
	}
	// r.cluster is nil before an upgrade, which takes the lock itself.
	if r.cluster != nil && !r.holdsLock && !r.DryRun && !p.empty() {
		err := r.locked(ctx, func(ctx context.Context) (err error) {
			p, err = r.round(ctx) // The last holder may have changed the cluster since the survey.
			return err
		})
		return p, err
	}
	p.write(r.out)
	if r.DryRun {
		return p, nil
	}
	r.changed = r.changed || !p.empty()
	if p.upgrade != nil {
		hosts := upgrade.SSH{File: r.File, Dialer: r.dialer, Locked: true}
		return p, upgrade.OverSSH(ctx, hosts, upgrade.Config{Confirm: r.Confirm, Progress: r.out})
	}
	if p.destructive() {
		if err := r.Confirm(); err != nil {
			return nil, err
		}
	}
	if err := r.execute(ctx, p); err != nil {
		return nil, fmt.Errorf("%w\nFix the cause and run the same command again: it continues where it stopped", err)
	}
	return p, nil
}

// locked calls work under the cluster's lock, which the run may hold already.
func (r *run) locked(ctx context.Context, work func(context.Context) error) error {
	if r.holdsLock {
		return work(ctx)
	}
	r.holdsLock = true
	defer func() { r.holdsLock = false }()
	via := *r.via // A survey changes the original during renewals.
	return clusterlock.Lock{
		Take: func(ctx context.Context, holder string) (*clusterlock.Rival, error) {
			result, err := r.call(ctx, &via, agent.Request{Action: agent.Lock, Name: holder})
			return result.Rival, err
		},
		Release: func(ctx context.Context, holder string) error {
			_, err := r.call(ctx, &via, agent.Request{Action: agent.Unlock, Name: holder})
			return err
		},
	}.Hold(ctx, "xebec cluster apply", r.out, work)
}

// finish reports what is still amiss. Hosts that did not respond fail the run.
func (r *run) finish(ctx context.Context, took time.Duration) error {
	if err := r.showRecoveryKey(ctx); err != nil {
		return err
	}
	if r.KubeconfigOut != "" && !r.DryRun {
		text, err := r.via.conn.Output(ctx, r.via.program, "kubeconfig")
		if err == nil {
			err = sudo.WriteFile(r.KubeconfigOut, text)
		}
		if err != nil {
			return fmt.Errorf("write the kubeconfig: %w", err)
		}
	}
	var skipped []error
	var manual []string
	for _, t := range r.hosts {
		if t.unreachable != nil {
			skipped = append(skipped, t.errorf("%w", t.unreachable))
		} else if !t.facts.systemd {
			manual = append(manual, t.name)
		}
	}
	if len(skipped) > 0 {
		return fmt.Errorf("these hosts were left out. Bring them back, or delete them from the file to remove them:\n%w", errors.Join(skipped...))
	}
	switch {
	case r.DryRun:
		r.out.printf("This was a dry run: nothing was changed.\n")
	case !r.changed:
		r.out.printf("Nothing to do: the cluster matches %s.\n", r.File.Path)
	default:
		if len(manual) > 0 {
			r.out.printf("\nWithout systemd, the services do not start at boot: after a reboot, run this again or `xebec start` (%s).\n", strings.Join(manual, ", "))
		}
		r.out.printf("\nThe cluster matches %s, after %.0f s.\n", r.File.Path, took.Seconds())
		if r.KubeconfigOut == "" {
			r.out.printf("To get its kubeconfig, run this again with --kubeconfig-out FILE.\n")
		}
	}
	return nil
}

// showRecoveryKey prints the key that init has left on the first master, and only then deletes it
// there. So the first run that gets to its end shows it, however many were killed before.
func (r *run) showRecoveryKey(ctx context.Context) error {
	file := path.Join(access.DefaultDir, string(host.Master), "pki", recovery.UnshownFile)
	for _, t := range r.reachable() {
		if r.DryRun || !t.Role.IsMaster() {
			continue
		}
		key, err := t.conn.Output(ctx, "sh", "-c", `[ ! -e "$1" ] || cat "$1"`, "sh", file)
		if err == nil && len(key) > 0 {
			if err = recovery.Print(r.out, remote.Printable(string(key))); err == nil {
				_, err = t.conn.Output(ctx, "rm", "-f", file)
			}
		}
		if err != nil {
			return t.errorf("show the recovery key: %w", err)
		}
	}
	return nil
}

// Package upgrade rolls a program through the hosts of a cluster, and back.
//
// [Run] decides and waits; each [Host] does its own switch, and undoes it by itself if it fails
// (package agent). Hosts are reached over SSH ([OverSSH]), through the API ([OverAPI]), or in this
// process. Run keeps no state: it starts from what the hosts report, so an interrupted run continues
// when it is repeated.
//
// Masters go first, one at a time and the leader last, each only while all others are ready. The
// leader hands over its leadership when it stops. Nodes follow, and then the add-ons. A rollback takes
// the nodes before the masters.
//
// # Example
//
// Each host stores the generation of the last upgrade that it completed. That is how a later run
// finds the hosts of an upgrade. Here three masters, led by m1, and a node go from program A to B:
//
//	                            m1    m2    m3    n1
//	before                      A 4   A 4   A 4   A 4
//	the first run is killed     A 4   B 5   A 4   A 4
//	the second run continues    B 5   B 5   B 5   A 4
//	n1 fails: all is undone     A 5   A 5   A 5   A 4
//
// The second run uses generation 5 again, because m2 has the highest generation, runs B and still
// keeps A. When B fails on n1, that host's watchdog restores A. Run then rolls back the hosts of
// generation 5, which include m2. A rollback keeps the number, so the next upgrade is generation 6.
package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
)

// DefaultTimeout lets a failed switch be undone within a minute.
const DefaultTimeout = 35 * time.Second

// Config describes a run.
type Config struct {
	// Programs are the paths of the new program, one for each architecture. The running program is
	// the default for its own.
	Programs []string

	Rollback, Finalize, DryRun bool
	// Force goes on although hosts are unhealthy or masters are down, even if that loses the quorum.
	Force    bool
	Timeout  time.Duration // for a service to become healthy; 0: DefaultTimeout
	Parallel int           // nodes at a time, after the first; 0: one

	// Confirm is called after the plan is written. An error ends the run. Nil confirms.
	Confirm  func() error
	Progress io.Writer
}

// Host is a way to a host's agent.Agent.
type Host struct {
	Name string
	// Call returns an error if the request may not have arrived. It is safe for concurrent use.
	Call func(context.Context, agent.Request) (agent.Response, error)
	// ThroughService is true if the host's own services answer Call.
	ThroughService bool
}

// run is one call of Run.
type run struct {
	Config
	view

	printing sync.Mutex
}

// Run upgrades the cluster of the hosts, rolls it back, or finalizes it.
func Run(ctx context.Context, hosts []Host, c Config) error {
	c.Timeout, c.Parallel = cmp.Or(c.Timeout, DefaultTimeout), max(c.Parallel, 1)
	r := &run{Config: c}
	for _, h := range hosts {
		r.hosts = append(r.hosts, &host{Host: h})
	}
	var programs programs
	if !c.Rollback && !c.Finalize {
		var err error
		if programs, err = openPrograms(ctx, c.Programs); err != nil {
			return err
		}
	}
	return r.start(ctx, programs)
}

func (r *run) start(ctx context.Context, programs programs) error {
	r.inspect(ctx)
	for _, h := range r.hosts { // A cluster file may know a host only by its address.
		if h.status != nil && len(h.status.Services) > 0 {
			if name := h.status.Services[0].Host; !h.has(func(s agent.ServiceStatus) bool { return s.Host != name }) {
				h.Name = remote.Printable(name)
			}
		}
	}
	err := r.survey(ctx)
	switch {
	case err != nil && r.Rollback && r.Force && len(r.masters()) > 0:
		r.printf("warning: going on without the API and its lock: %v", err)
	case err != nil && r.Rollback:
		return fmt.Errorf("%w\nIf the API is down, --force rolls back without it", err)
	case err != nil:
		return err
	case !r.DryRun:
		return r.locked(ctx, func(ctx context.Context) error { return r.carryOut(ctx, programs) })
	}
	return r.carryOut(ctx, programs)
}

func (r *run) carryOut(ctx context.Context, programs programs) error {
	if !r.DryRun {
		if err := r.awaitEarlierRun(ctx); err != nil {
			return err
		}
	}
	switch {
	case r.Finalize:
		return r.finalize(ctx)
	case r.Rollback:
		return r.rollback(ctx)
	}
	return r.upgrade(ctx, programs)
}

func (r *run) upgrade(ctx context.Context, programs programs) error {
	p, err := r.planUpgrade(programs, r.Force)
	if err != nil {
		return err
	}
	if proceed, err := r.present(p); !proceed {
		return err
	}
	err = r.stage(ctx, p)
	if err == nil { // Only now are the programs for other architectures known.
		err = r.checkVersions(programs)
	}
	if err != nil {
		r.unstage(ctx, p)
		return fmt.Errorf("%w\nNo host was changed", err)
	}
	err = r.roll(ctx, p)
	if err == nil && len(p.skipped) == 0 {
		err = r.rollAddons(ctx, agent.UpdateAddons)
	}
	if _, failed := errors.AsType[failure](err); failed && ctx.Err() == nil {
		return r.undo(ctx, p, err)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w\nA host that is switching finishes or returns by itself. Run the same command again to continue, or add --rollback", err)
	case len(p.skipped) > 0:
		return fmt.Errorf("the upgrade is not complete, and the add-ons wait for: %s. Run the same command again when that is fixed, "+
			"or take the host out with `xebec remove`", strings.Join(p.skipped, "; "))
	}
	r.printf("All hosts and add-ons run %s.", p.target)
	if slices.ContainsFunc(r.hosts, func(h *host) bool { return h.status.Previous != nil }) {
		r.printf("`xebec upgrade --rollback` returns to the old version, until you run `xebec upgrade --finalize`. Until then, the add-ons also keep their old permissions.")
	}
	return nil
}

// failure is the error of a step that has ended, as opposed to one whose result is not known.
type failure struct{ error }

// undo returns the hosts that a failed upgrade has already switched.
func (r *run) undo(ctx context.Context, failed plan, cause error) error {
	r.inspect(ctx)
	r.unstage(ctx, failed)
	if len(failed.moves) == 0 {
		// Nothing was confirmed, and the hosts may have run this program for weeks.
		return fmt.Errorf("%w\nNo host was changed. Fix that and run the same command again, or add --rollback", cause)
	}
	var err error
	if r.generation() == failed.generation {
		r.printf("The upgrade has failed: returning the other hosts.")
		var p plan
		if p, err = r.planRollback(r.Force); err == nil {
			err = r.rollBack(ctx, p)
		}
	}
	if err != nil {
		return fmt.Errorf("%w\nThe rollback has failed too: %w\nFix that, and run `xebec upgrade --rollback`", cause, err)
	}
	return fmt.Errorf("%w\nThe upgrade was undone: all hosts have their old program", cause)
}

func (r *run) rollback(ctx context.Context) error {
	p, err := r.planRollback(r.Force)
	if err != nil {
		return err
	}
	if proceed, err := r.present(p); !proceed {
		return err
	}
	if err := r.rollBack(ctx, p); err != nil {
		return err
	}
	r.printf("The last upgrade is rolled back.")
	return nil
}

func (r *run) rollBack(ctx context.Context, p plan) error {
	err := r.roll(ctx, p)
	if err == nil {
		err = r.rollAddons(ctx, agent.RestoreAddons)
	}
	if err == nil && len(p.skipped) > 0 {
		err = fmt.Errorf("the rollback is not complete: %s", strings.Join(p.skipped, "; "))
	}
	return err
}

// finalize deletes the old programs before it raises the format, so that no host can ever return to a
// program that does not support the active one.
func (r *run) finalize(ctx context.Context) error {
	if err := r.checkFinalize(); err != nil {
		return err
	}
	r.printf("This deletes the old programs, drops the add-ons' old permissions and activates the newest data format. The last upgrade can then no longer be rolled back.")
	if r.DryRun {
		return nil
	}
	if err := r.confirm(); err != nil {
		return err
	}
	for _, h := range r.masters() {
		if _, err := r.call(ctx, h, agent.Request{Action: agent.Finalize}); err != nil {
			return err
		}
	}
	response, err := r.callCluster(ctx, patience, agent.Request{Action: agent.FinalizeCluster})
	if err != nil {
		return err
	}
	err = each(r.hosts, inspectParallel, func(h *host) error {
		if h.status == nil {
			r.printf("warning: %s keeps its old program until the next upgrade: %v", h.Name, h.err)
			return nil
		}
		_, err := r.call(ctx, h, agent.Request{Action: agent.Finalize})
		return err
	})
	if err == nil {
		r.printf("The upgrade is final. The cluster has format %d.", response.Cluster.Format)
	}
	if response.Pending != "" {
		r.printf("warning: an add-on keeps the permissions of its earlier release, because %s. Update or delete that workload, and finalize again", response.Pending)
	}
	return err
}

// present writes the plan and asks for confirmation.
func (r *run) present(p plan) (proceed bool, err error) {
	r.printf("%s", strings.TrimSuffix(p.String(), "\n"))
	if r.DryRun {
		return false, nil
	}
	if len(p.moves) > 0 {
		err = r.confirm()
	}
	return err == nil, err
}

func (r *run) confirm() error {
	if r.Confirm == nil {
		return nil
	}
	return r.Confirm()
}

func (r *run) printf(format string, args ...any) {
	r.printing.Lock()
	defer r.printing.Unlock()
	if text := fmt.Sprintf(format, args...); text != "" {
		fmt.Fprintln(r.Progress, remote.Printable(text))
	}
}

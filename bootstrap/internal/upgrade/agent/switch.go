//go:build linux && !client

package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// watchdogLock is a directory that the watchdog keeps locked.
	watchdogLock  = "watchdog"
	launchTimeout = 40 * time.Second
)

// begin keeps the running program, records the attempt and hands it to the watchdog.
func (a *Agent) begin(ctx context.Context, s State, o Order) (*Attempt, error) {
	if o.ID == "" || o.Timeout <= 0 || !validBuild.MatchString(o.Build) {
		return nil, fmt.Errorf("invalid order %+v", o)
	}
	if id, _ := release.ShortID(a.kept(o.Build)); id != o.Build {
		return nil, fmt.Errorf("the program %s is missing", a.kept(o.Build))
	}
	// The installed file may already be the new one, so the old program is taken from a process.
	old := a.machine.Program()
	for _, service := range a.machine.Services(ctx) {
		if pid, build := running(ctx, service); build != "" && build != o.Build {
			old = exe(pid)
			break
		}
	}
	id, err := a.keep(old)
	if err != nil {
		return nil, fmt.Errorf("keep the old program: %w", err)
	}
	attempt := &Attempt{Order: o, Phase: Switching, Watchdog: id}
	var hasWatchdog bool
	if attempt.From, hasWatchdog, err = describeInstalled(ctx, a.kept(id)); err != nil {
		return nil, err
	}
	if o.Rollback {
		attempt.Watchdog, hasWatchdog = o.Build, s.PreviousHasAgent
	}
	// The older program is known to work on this host, but it may predate the watchdog.
	if !hasWatchdog {
		if attempt.Watchdog, err = a.keep(exe(os.Getpid())); err != nil {
			return nil, fmt.Errorf("keep the watchdog's program: %w", err)
		}
	}
	begun := s
	begun.Attempt = attempt
	if err := a.writeState(begun); err != nil {
		return nil, err
	}
	// The request's context may end because the watchdog is already restarting this very process.
	if err := a.ensureWatchdog(context.WithoutCancel(ctx), attempt); err != nil {
		return nil, errors.Join(err, a.writeState(s)) // A refused order must not be continued later.
	}
	return attempt, nil
}

// ensureWatchdog starts the watchdog of a running attempt, unless it is there.
func (a *Agent) ensureWatchdog(ctx context.Context, attempt *Attempt) error {
	started := func(context.Context) error {
		if a.watchdogRuns() {
			return nil
		}
		// The state is read second, because the watchdog may have finished just now.
		s, err := a.readState()
		if err == nil && s.Attempt.Running() {
			return errors.New("it is not running")
		}
		return err
	}
	if !attempt.Running() || started(ctx) == nil {
		return nil
	}
	err := a.machine.Launch(ctx, []string{a.kept(attempt.Watchdog), Command, VerbWatch, a.dir})
	if err == nil {
		err = wait.Until(ctx, launchTimeout, started)
	}
	if err != nil {
		return fmt.Errorf("start the watchdog (it cannot run beside `xebec init`, `join` or `reset`): %w", err)
	}
	return nil
}

func (a *Agent) watchdogRuns() bool {
	dir, err := os.Open(a.path(watchdogLock))
	if err != nil {
		return false
	}
	defer dir.Close()
	return unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB) == unix.EWOULDBLOCK
}

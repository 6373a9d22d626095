//go:build linux && !client

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
)

// maxStarts ends an attempt whose program takes the watchdog down with it, as by rebooting the host.
const maxStarts = 3

// Watch is the watchdog: it carries out the running attempt, if there is one. It needs neither the new
// program nor the caller of Switch. If it is interrupted, the next call continues.
func (a *Agent) Watch(ctx context.Context, log *slog.Logger) error {
	if err := os.MkdirAll(a.path(watchdogLock), 0o700); err != nil {
		return err
	}
	unlock, err := disk.LockDir(a.path(watchdogLock))
	if err != nil {
		return err
	}
	defer unlock()
	s, err := a.readState()
	if err != nil || !s.Attempt.Running() {
		return err
	}
	t := s.Attempt
	resumesUndo := t.Phase == Undoing
	if !resumesUndo {
		log.Info("upgrade: switching", "from", t.From.ID, "to", t.Build)
		err := a.try(ctx, s)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			return a.finish(s, Done, log)
		}
		log.Error("upgrade: returning to the old program", "err", err)
		t.Phase, t.Error = Undoing, err.Error()
		_ = a.writeState(s) // A full disk must not keep the old program from coming back.
	}
	err = a.undo(ctx, t, resumesUndo)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		t.Error += "\nThe old program does not work either: " + err.Error()
		return a.finish(s, Stuck, log)
	}
	return a.finish(s, Undone, log)
}

// try installs the new program and restarts the services, each after the one before is healthy.
func (a *Agent) try(ctx context.Context, s State) error {
	t := s.Attempt
	if t.Starts++; t.Starts > maxStarts {
		return fmt.Errorf("the switch was interrupted %d times", maxStarts)
	}
	if err := a.writeState(s); err != nil {
		return err
	}
	services := a.machine.Services(ctx)
	if t.Rollback { // Nodes must not be newer than masters.
		slices.SortStableFunc(services, func(x, y Service) int { return rank(x.Master()) - rank(y.Master()) })
	}
	// Restarting a healthy master beside an unhealthy one would lose the quorum.
	healthy := func(s Service) bool { return !slices.Contains(t.Unhealthy, nameOf(s)) }
	slices.SortStableFunc(services, func(x, y Service) int { return rank(healthy(x) || !x.Master()) - rank(healthy(y) || !y.Master()) })
	if err := a.install(t.Build); err != nil {
		return fmt.Errorf("replace the program: %w", err)
	}
	if !t.Rollback {
		if err := a.machine.Prepare(ctx); err != nil {
			return err
		}
	}
	since := time.Now()
	for _, service := range services {
		if slices.Contains(t.Verified, nameOf(service)) {
			continue
		}
		var err error
		if _, build := running(ctx, service); build != t.Build {
			err = t.restart(ctx, service, t.Build, t.Timeout)
			since = time.Now()
		}
		if err == nil {
			if err = a.verify(ctx, service, t, since); !healthy(service) {
				err = ctx.Err()
			}
		}
		if err != nil {
			return withLog(ctx, service, err)
		}
		t.Verified = append(t.Verified, nameOf(service))
		if err := a.writeState(s); err != nil {
			return err
		}
	}
	return nil
}

// restart moves a service to the installed build. Restart may wait for all services of the host, so
// its error says nothing if one was unhealthy before. The health checks decide then.
func (a *Attempt) restart(ctx context.Context, s Service, build string, timeout time.Duration) error {
	err := s.Restart(ctx, timeout)
	if err != nil && len(a.Unhealthy) > 0 {
		if _, have := running(ctx, s); have == "" || have == build {
			return ctx.Err()
		}
	}
	return err
}

// verify waits until one process of the new program has been healthy for a while.
func (a *Agent) verify(ctx context.Context, s Service, t *Attempt, since time.Time) error {
	var (
		first   int
		healthy time.Time // since when
		fatal   error
	)
	err := wait.Until(ctx, t.Timeout+a.settle, func(ctx context.Context) error {
		pid, err := check(ctx, s, t.Build, since)
		switch {
		case ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case errors.Is(err, ErrExited):
			fatal = err
			return nil
		case first != 0 && pid != first:
			fatal = ErrExited
			return nil
		}
		if first = pid; err != nil {
			healthy = time.Time{}
			return err
		}
		if healthy.IsZero() {
			healthy = time.Now()
		}
		if time.Since(healthy) < a.settle {
			return errors.New("it became healthy too late")
		}
		return nil
	})
	return errors.Join(fatal, err)
}

// check returns nil if the service runs the build and is healthy. The PID is 0 if it runs no process
// of that build.
func check(ctx context.Context, s Service, build string, since time.Time) (int, error) {
	pid, have := running(ctx, s)
	err := s.Healthy(ctx, since)
	if have == build {
		return pid, err
	} else if errors.Is(err, ErrExited) {
		return 0, err
	}
	return 0, errors.New("it is not running")
}

// undo installs the old program and restarts the services that have left it. A resumed undo also
// waits for those that run it, because the interrupted one may have restarted them just before.
func (a *Agent) undo(ctx context.Context, t *Attempt, resumed bool) error {
	if err := a.install(t.From.ID); err != nil {
		return fmt.Errorf("replace the program: %w", err)
	}
	var failed, unchecked, verified []Service
	for _, s := range a.machine.Services(ctx) {
		pid, build := running(ctx, s)
		switch {
		case build == t.From.ID && resumed:
			unchecked = append(unchecked, s)
		case build == t.From.ID:
		case slices.Contains(t.Verified, nameOf(s)):
			verified = append(verified, s)
		default:
			// A broken program may ignore SIGTERM. Masters and nodes lose nothing by being killed.
			if pid != 0 {
				_ = syscall.Kill(pid, syscall.SIGKILL) // It may have exited.
			}
			failed = append(failed, s)
		}
	}
	// The failed ones come first: restarting a healthy master beside a failed one would lose the quorum.
	slices.SortStableFunc(verified, func(x, y Service) int { return rank(x.Master()) - rank(y.Master()) })
	var since time.Time
	for _, s := range slices.Concat(failed, unchecked, verified) {
		before := s.PID(ctx)
		var err error
		if !slices.Contains(unchecked, s) {
			err = t.restart(ctx, s, t.From.ID, UndoTimeout)
		}
		if since.IsZero() || s.PID(ctx) != before {
			since = time.Now()
		}
		if err == nil && !slices.Contains(t.Unhealthy, nameOf(s)) {
			err = wait.Until(ctx, UndoTimeout, func(ctx context.Context) error {
				_, err := check(ctx, s, t.From.ID, since)
				return err
			})
		}
		if err != nil {
			return withLog(ctx, s, err)
		}
	}
	return nil
}

func rank(last bool) int {
	if last {
		return 1
	}
	return 0
}

func withLog(ctx context.Context, s Service, err error) error {
	// The error of `xebec start` quotes the log already.
	if tail := lastLines(s.Log(ctx), 6); tail != "" && !strings.Contains(err.Error(), "Its log") {
		return fmt.Errorf("%s failed: %w\nIts log ends:\n  %s", nameOf(s), err, tail)
	}
	return fmt.Errorf("%s failed: %w", nameOf(s), err)
}

// finish records the result, and deletes the programs that are no longer needed.
func (a *Agent) finish(s State, result Phase, log *slog.Logger) error {
	// Once the result is written, a new request may stage a program, which must not be pruned.
	unlock, err := disk.LockDir(a.path(""))
	if err != nil {
		return err
	}
	defer unlock()
	t := s.Attempt
	t.Phase = result
	switch {
	case result != Done:
	case t.Rollback:
		s.Previous = nil
	case t.From.ID != t.Build:
		s.Generation, s.Previous, s.Finalized = t.Generation, &t.From, false
		s.PreviousHasAgent = t.Watchdog == t.From.ID
	}
	if err := a.writeState(s); err != nil {
		// The disk may be full of the new program, which nothing needs after an undo.
		if result == Done || os.Remove(a.kept(t.Build)) != nil {
			return err
		}
		if err := a.writeState(s); err != nil {
			return err
		}
	}
	log.Info("upgrade: finished", "result", result)
	return a.prune(s)
}

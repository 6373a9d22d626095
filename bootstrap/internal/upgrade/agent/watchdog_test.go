package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

// faultyRig is a rig whose calls fail, or kill the watchdog. The test runs the watchdog itself.
type faultyRig struct {
	*rig
	faults     calltest.Injector
	interrupts bool
	unchecked  map[string]bool // the services that have not been seen healthy since their restart
}

type faultyService struct {
	*process
	r *faultyRig
}

func newFaultyRig(t *testing.T) *faultyRig {
	r := &faultyRig{rig: newRig(t), unchecked: map[string]bool{}}
	r.agent.machine = r
	return r
}

func (r *faultyRig) do(ctx context.Context, name string, call func() error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err := r.faults.Do(name, call)
	if r.interrupts && errors.Is(err, calltest.ErrInjected) {
		r.kill()
	}
	return err
}

func (r *faultyRig) Prepare(ctx context.Context) error {
	return r.do(ctx, "prepare", func() error { return nil })
}

func (r *faultyRig) Services(context.Context) (list []Service) {
	for _, p := range r.services {
		list = append(list, faultyService{p, r})
	}
	return list
}

func (s faultyService) Restart(ctx context.Context, timeout time.Duration) error {
	return s.r.do(ctx, "restart "+s.name, func() error {
		if s.r.unchecked[s.name] = true; len(s.r.unchecked) > 1 {
			s.r.Errorf("these services may be down at once: %v", s.r.unchecked)
		}
		return s.process.Restart(ctx, timeout)
	})
}

func (s faultyService) Healthy(ctx context.Context, since time.Time) error {
	err := s.r.do(ctx, "check "+s.name, func() error { return s.process.Healthy(ctx, since) })
	if err == nil {
		delete(s.r.unchecked, s.name)
	}
	return err
}

// begin records an attempt. It holds the watchdog's lock meanwhile, so that none is launched.
func (r *faultyRig) begin(o Order) {
	r.must(os.MkdirAll(r.agent.path(watchdogLock), 0o700))
	unlock, err := disk.LockDir(r.agent.path(watchdogLock))
	r.must(err)
	defer unlock()
	o.ID = rand.Text()
	r.call(Request{Action: Switch, Order: o})
}

func (r *faultyRig) watch() {
	var ctx context.Context
	ctx, r.kill = context.WithCancel(r.Context())
	defer r.kill()
	if err := r.agent.Watch(ctx, slog.New(slog.DiscardHandler)); err != ctx.Err() {
		r.Fatalf("the watchdog ended with %v", err)
	}
}

// ends runs the watchdog again, and checks the result.
func (r *faultyRig) ends(result Phase, want build, message string) {
	r.Helper()
	r.watch()
	s, err := r.agent.readState()
	if r.must(err); s.Attempt.Phase != result || !strings.Contains(s.Attempt.Error, message) {
		r.Fatalf("got %+v, want %s with %q", s.Attempt, result, message)
	}
	for _, p := range r.services {
		if _, build := running(r.Context(), p); result != Stuck && (build != want.Build || r.unchecked[p.name]) {
			r.Fatalf("%s runs %q, want %s; unchecked: %v", p.name, build, want.Build, r.unchecked)
		}
	}
}

func TestSwitchEndsOnOneProgramAfterAnyFailureOrInterruption(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newFaultyRig(t)
		for _, r.interrupts = range []bool{false, true} {
			for range r.faults.Each(t) {
				r.begin(r.order())
				// A failed health check is repeated.
				if failed := r.faults.During(r.watch); failed != "" && !r.interrupts && !strings.HasPrefix(failed, "check") {
					r.ends(Undone, r.old, calltest.ErrInjected.Error())
				} else {
					r.ends(Done, r.new, "")
					r.keeps(r.old.Build)
					r.begin(Order{Build: r.old.Build, Rollback: true, Timeout: time.Minute})
					r.ends(Done, r.old, "")
				}
				r.keeps()
			}
		}
	})
}

func TestUndoContinuesAfterAnyInterruption(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newFaultyRig(t)
		r.interrupts, r.health = true, func(name string) error { return map[string]error{"m2": ErrExited}[name] }
		for range r.faults.Each(t) {
			r.begin(r.order())
			r.faults.During(r.watch)
			r.ends(Undone, r.old, "the master m2 failed: it exited")
			r.keeps()
		}
	})
}

func TestServiceThatNeverListens(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newFaultyRig(t)
		r.agent.machine, r.restartErr = r.rig, errors.New("it has not started")
		force := func(health map[string]error) {
			r.health = func(name string) error { return health[name] }
			o := r.order()
			o.Unhealthy = []string{"the master m1"}
			r.begin(o)
		}
		force(map[string]error{"m1": ErrExited, "m2": ErrExited})
		r.ends(Undone, r.old, "the master m2 failed")
		force(map[string]error{"m1": ErrExited})
		r.ends(Done, r.new, "")
	})
}

func TestWatchdogGivesUp(t *testing.T) {
	r := newFaultyRig(t)
	r.health = func(string) error { r.kill(); return nil } // The new program reboots the host.
	r.begin(r.order())
	for range maxStarts {
		r.watch()
	}
	r.ends(Undone, r.old, "interrupted 3 times")

	r.health = func(string) error { return errors.Join(ErrExited, os.Remove(r.agent.kept(r.old.Build))) }
	r.begin(r.order())
	r.ends(Stuck, r.old, "The old program does not work either: replace the program")
}

// Without its state the agent does not know which program a rollback needs.
func TestDamagedStateDeletesNothing(t *testing.T) {
	r := newRig(t)
	o := r.order()
	r.must(os.WriteFile(r.agent.path(stateFile), []byte("{"), 0o600))
	for _, action := range []Action{Inspect, Stage, Switch, Unstage, Finalize} {
		r.refuses(Request{Action: action, File: r.old.File, Order: o}, "state.json: unexpected end")
	}
	r.keeps(r.new.Build)
	r.must(os.Remove(r.agent.path(stateFile)))
	r.refuses(Request{Action: Switch, Order: Order{Build: o.Build}}, "invalid order")
	r.call(Request{Action: Unstage})
	r.keeps()
}

package sim

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// task is a goroutine of production code, run as a coroutine of the World. Its calls can block as
// they do in production, and the seed still determines the whole schedule.
type task struct {
	p     *process // the task ends with it
	next  func() (struct{}, bool)
	stop  func()
	yield func(struct{}) bool // nil until the task has started
	waits uint64              // counts its waits, so that a wake-up for an earlier one is ignored
	ready func() bool         // the condition that it waits for, if any
	// mustRun makes the task run even if the process ends before it starts, because it has to
	// release something.
	mustRun bool
}

// schedulingDelay is the mean time until a runnable goroutine runs.
const schedulingDelay = 20 * time.Microsecond

// spawn starts a task.
func (p *process) spawn(f func()) *task {
	t := &task{p: p}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		f()
	})
	p.tasks = append(p.tasks, t)
	t.wake()
	return t
}

// resume runs the task until it blocks or ends.
func (t *task) resume() {
	more := false
	t.run(func() { _, more = t.next() })
	if !more {
		t.p.tasks = slices.DeleteFunc(t.p.tasks, func(other *task) bool { return other == t })
	}
}

func (t *task) run(f func()) {
	w := t.p.w
	outer := w.running
	w.running = t
	f()
	w.running = outer
}

// park blocks until the task is woken, which may be spurious. It returns an error if ctx or the
// process has ended.
func (t *task) park(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if at, ok := ctx.Deadline(); ok {
		t.wakeAfter(t.p.clock.until(at))
	}
	if !t.yield(struct{}{}) {
		return kv.ErrStopped
	}
	t.waits++
	return ctx.Err()
}

// wait blocks until ready returns true, or ctx or the process ends.
func (t *task) wait(ctx context.Context, ready func() bool) error {
	for !ready() {
		t.ready = func() bool { return ready() || errors.Is(ctx.Err(), context.Canceled) }
		err := t.park(ctx)
		t.ready = nil
		if err != nil && (errors.Is(err, kv.ErrStopped) || !ready()) {
			return err
		}
	}
	return nil
}

// delay blocks the running task for a random time with the given mean.
func (p *process) delay(mean time.Duration) error {
	return p.clock.Sleep(p.context(), p.w.exponential(mean))
}

// wakeReady wakes the tasks whose conditions are true.
func (p *process) wakeReady() {
	for _, t := range p.tasks {
		if t.ready != nil && t.ready() {
			t.ready = nil
			t.wake()
		}
	}
}

func (t *task) wakeAfter(d time.Duration) {
	this := t.waits
	t.p.later(d, func() {
		if t.waits == this {
			t.resume()
		}
	})
}

// wake makes the task run soon.
func (t *task) wake() { t.wakeAfter(t.p.w.exponential(schedulingDelay)) }

// endTasks makes all blocked calls return kv.ErrStopped, once the process has ended.
func (p *process) endTasks() {
	for len(p.tasks) > 0 {
		t := p.tasks[0]
		p.tasks = p.tasks[1:]
		if t.mustRun && t.yield == nil {
			t.resume()
		}
		t.run(t.stop)
	}
}

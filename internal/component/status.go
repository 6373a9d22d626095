package component

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// recoveryTime is how long a restarted component must run before it counts as healthy. Without it,
// a crash loop would look healthy whenever the status is read between two crashes.
const recoveryTime = 5 * time.Second

// Status is the health of one component.
type Status struct {
	Name     string `json:"name"`
	Advisory bool   `json:"advisory,omitempty"`
	// Problem describes the current fault. It is empty for a healthy component.
	Problem string `json:"problem,omitempty"`
	Stuck   bool   `json:"stuck,omitempty"`
	// Failures counts errors and panics since the process started; the fields below it describe the last.
	Failures    int       `json:"failures,omitempty"`
	LastError   string    `json:"lastError,omitempty"`
	LastFailure time.Time `json:"lastFailure,omitzero"`
}

// String describes a component that has a problem or had failures; otherwise it is empty.
func (s Status) String() string {
	history := fmt.Sprintf("failures: %d, the last at %s", s.Failures, s.LastFailure.UTC().Format(time.RFC3339))
	switch {
	case s.Problem != "" && s.Failures > 0:
		return fmt.Sprintf("%s: %s (%s)", s.Name, s.Problem, history)
	case s.Problem != "":
		return s.Name + ": " + s.Problem
	case s.Failures > 0:
		return fmt.Sprintf("%s: running (%s: %s)", s.Name, history, s.LastError)
	}
	return ""
}

// state is what a Set knows of one component. Set.mu guards the fields below advisory.
type state struct {
	set      *Set
	name     string
	advisory bool

	failures    int
	lastError   string
	lastFailure time.Time
	down        bool      // failed and not yet restarted
	healthyFrom time.Time // after a restart
	reported    error
	overdue     int // pieces of work that exceeded their limit and have not finished
}

func (s *Set) add(name string, advisory bool) *state {
	st := &state{set: s, name: name, advisory: advisory}
	s.metrics.failures.WithLabelValues(name) // exported as 0 until the first failure
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states = append(s.states, st)
	return st
}

func (s *Set) remove(st *state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states = slices.DeleteFunc(s.states, func(other *state) bool { return other == st })
}

func (st *state) update(change func()) {
	st.set.mu.Lock()
	defer st.set.mu.Unlock()
	change()
}

func (st *state) started() {
	st.update(func() {
		if st.down {
			st.healthyFrom = time.Now().Add(recoveryTime)
		}
		st.down, st.reported = false, nil
	})
}

func (st *state) failed(err error) {
	st.count(err)
	st.update(func() { st.down = true })
}

func (st *state) count(err error) {
	st.set.metrics.failures.WithLabelValues(st.name).Inc()
	st.update(func() { st.failures, st.lastError, st.lastFailure = st.failures+1, err.Error(), time.Now() })
}

func (st *state) report(err error) { st.update(func() { st.reported = err }) }

// Statuses returns the status of every running component, in the order of their start.
func (s *Set) Statuses() []Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Status, len(s.states))
	for i, st := range s.states {
		list[i] = Status{
			Name: st.name, Advisory: st.advisory, Stuck: st.overdue > 0,
			Failures: st.failures, LastError: st.lastError, LastFailure: st.lastFailure,
		}
		switch {
		case st.down || time.Now().Before(st.healthyFrom):
			list[i].Problem = "restarting after: " + st.lastError
		case st.overdue > 0:
			list[i].Problem = "stuck: its work takes too long"
		case st.reported != nil:
			list[i].Problem = st.reported.Error()
		}
	}
	return list
}

// Report marks the component of ctx unhealthy without restarting it; nil marks it healthy again.
// Logging is left to the caller.
func Report(ctx context.Context, problem error) {
	if a, ok := attemptOf(ctx); ok {
		a.report(problem)
	}
}

// Fault counts a failure that the component of ctx has contained, such as a panic over one object.
// The component stays healthy. Logging is left to the caller.
func Fault(ctx context.Context, err error) {
	if a, ok := attemptOf(ctx); ok {
		a.count(err)
	}
}

// Busy begins a piece of work. If done is not called within limit, the component of ctx counts as
// stuck until it is.
func Busy(ctx context.Context, limit time.Duration) (done func()) {
	a, ok := attemptOf(ctx)
	if !ok {
		return func() {}
	}
	timer := time.AfterFunc(limit, func() {
		a.update(func() { a.overdue++ })
		a.set.log.Error("component is stuck", "component", a.name, "for", limit)
	})
	return func() {
		if !timer.Stop() {
			a.update(func() { a.overdue-- })
		}
	}
}

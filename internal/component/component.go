// Package component runs the parts of a server process and keeps their failures apart.
//
// A process is a table of [Component] rows. [Set.Run] starts them in order and stops them in
// reverse. A critical component ends the process when it fails. Any other is supervised: its error
// or panic is logged, counted and listed by [Set.Statuses], and it restarts with back-off while the
// rest goes on.
//
// The context that Run passes to a component identifies it. Code anywhere below uses that context
// to start goroutines whose panics are caught ([Group], [Guard]), to supervise parts of its own
// ([Supervise]), to keep something in sync ([Loop]), and to report on its health ([Report], [Fault],
// [Busy]). With any other context the reporting functions do nothing.
//
// The package cannot catch a panic in a goroutine that was started without it, nor a fatal error of
// the Go runtime. Those end the process, and the service manager restarts it.
package component

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	defaultStopTimeout = time.Minute
	// stragglerTimeout is the last wait for components that exceeded their StopTimeout.
	stragglerTimeout = 15 * time.Second
)

// Component is one row of a process's table.
type Component struct {
	Name string
	// Run works until ctx ends. Returning earlier is a failure, with or without an error. Unless the
	// component is critical, Run is called again after a failure, so it must acquire its resources
	// itself.
	Run func(ctx context.Context) error
	// Ready, if set, blocks until later rows can use this component. Its error ends the process.
	Ready func(ctx context.Context) error

	// Critical components are not restarted: their failure ends the process.
	Critical bool
	// Advisory components show their problems in the status but leave the host healthy.
	Advisory bool
	// StopTimeout is how long the previous row keeps running for this one to stop. 0: one minute.
	StopTimeout time.Duration
}

// Set is the components of one process.
type Set struct {
	log     *slog.Logger
	metrics *metrics

	mu     sync.Mutex // guards states and all fields of each state
	states []*state
}

// NewSet returns an empty set. The registerer may be nil.
func NewSet(log *slog.Logger, r prometheus.Registerer) *Set {
	s := &Set{log: cmp.Or(log, slog.New(slog.DiscardHandler))}
	s.metrics = newMetrics(r, s)
	return s
}

// running is a started row. err may be read after done is closed.
type running struct {
	Component
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// Run starts the rows in order and stops them in reverse when ctx ends or a critical row fails.
func (s *Set) Run(ctx context.Context, table []Component) error {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	var started []*running
	for _, c := range table {
		if ctx.Err() != nil {
			break
		}
		started = append(started, s.start(ctx, c, abort))
		if c.Ready == nil {
			continue
		}
		if err := c.Ready(ctx); err != nil && ctx.Err() == nil {
			return errors.Join(fmt.Errorf("%s: %w", c.Name, err), s.stop(started))
		}
	}
	<-ctx.Done()
	return s.stop(started)
}

func (s *Set) start(ctx context.Context, c Component, abort func()) *running {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r := &running{Component: c, cancel: cancel, done: make(chan struct{})}
	st := s.add(c.Name, c.Advisory)
	go func() {
		defer close(r.done)
		defer s.remove(st)
		if c.Critical {
			r.err = st.attempt(own, c.Run)
			abort()
			return
		}
		r.err = st.supervise(own, c.Run)
	}()
	return r
}

func (s *Set) stop(started []*running) error {
	for _, r := range slices.Backward(started) {
		r.cancel()
		select {
		case <-r.done:
		case <-time.After(cmp.Or(r.StopTimeout, defaultStopTimeout)):
			s.log.Warn("component is slow to stop, stopping the next one", "component", r.Name)
		}
	}
	deadline, cancel := context.WithTimeout(context.Background(), stragglerTimeout)
	defer cancel()
	var errs []error
	for _, r := range started {
		select {
		case <-r.done:
		case <-deadline.Done():
		}
		select {
		case <-r.done:
			if r.err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", r.Name, r.err))
			}
		default:
			errs = append(errs, fmt.Errorf("%s: did not stop in time", r.Name))
		}
	}
	return errors.Join(errs...)
}

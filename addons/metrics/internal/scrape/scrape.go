// Package scrape reads targets in Prometheus' text and OpenMetrics formats at intervals, and stores
// their samples.
//
// A [Scraper] runs one loop for each [Target]. A target is scraped at instants that depend only on
// its labels, so two replicas give their samples the same timestamps and their histories merge
// without duplicates. A response that is invalid or over a limit stores nothing. Series get a
// staleness marker when they vanish, as in Prometheus.
package scrape

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/internal/wait"
)

// Target is a source of samples.
type Target struct {
	// Labels identify the target and are added to its series. A series' own label of the same name
	// is renamed to exported_NAME.
	Labels labels.Labels
	// A target has either a URL and a transport, or Write, which produces the text in this process.
	URL       string
	Transport http.RoundTripper
	Write     func(io.Writer) error
	// Tenant is the namespace whose users control the target. It is empty for the cluster's own
	// targets, which have no limit of their own.
	Tenant string
	// KeepNamespace lets series name their namespace in spite of Labels.
	KeepNamespace bool
	// Keep, if set, selects metrics by name.
	Keep func(name string) bool
	// Failed, if set, is called when a scrape fails in a new way, and at intervals while that lasts.
	Failed func(error)
}

// Options apply to all targets.
type Options struct {
	Interval        time.Duration
	SeriesPerTarget int
	Drop            *regexp.Regexp // names of metrics; may be nil
}

// State is the outcome of a target's last scrape.
type State struct {
	Target
	Time     time.Time // zero before the first scrape
	Duration time.Duration
	Interval time.Duration
	Err      error
	Metadata map[string]Metadata // by metric family; read-only
}

// Metadata describes a metric family.
type Metadata struct {
	Type string `json:"type"`
	Help string `json:"help"`
	Unit string `json:"unit"`
}

// Scraper is safe for concurrent use.
type Scraper struct {
	db      *history.DB
	log     *slog.Logger
	options atomic.Pointer[Options]
	large   chan struct{} // one slot for each large response of a tenant that is in memory

	mu    sync.Mutex
	loops map[string]*loop
}

// New returns a scraper that stores in db.
func New(db *history.DB, o Options, log *slog.Logger) *Scraper {
	s := &Scraper{db: db, log: log, large: make(chan struct{}, largeResponses), loops: map[string]*loop{}}
	s.SetOptions(o)
	return s
}

// SetOptions takes effect with each target's next scrape.
func (s *Scraper) SetOptions(o Options) { s.options.Store(&o) }

// Run scrapes the targets that discover returns, which it calls at intervals, until ctx ends.
func (s *Scraper) Run(ctx context.Context, discover func() []Target) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	for {
		s.sync(ctx, &loops, discover())
		if !wait.For(ctx, min(s.options.Load().Interval, 5*time.Second)) {
			return nil
		}
	}
}

func (s *Scraper) sync(ctx context.Context, running *sync.WaitGroup, targets []Target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := make(map[string]*loop, len(targets))
	for _, t := range targets {
		key := t.Labels.String() + t.URL + strconv.FormatBool(t.KeepNamespace)
		l := cmp.Or(wanted[key], s.loops[key])
		if l == nil {
			l = newLoop(s, t)
			ctx, remove := context.WithCancelCause(ctx)
			l.remove = remove
			running.Go(func() { l.run(ctx) })
		}
		wanted[key] = l
	}
	for key, l := range s.loops {
		if wanted[key] == nil {
			l.remove(errRemoved)
		}
	}
	s.loops = wanted
}

// States returns the state of each target, ordered by labels.
func (s *Scraper) States() []State {
	s.mu.Lock()
	defer s.mu.Unlock()
	states := make([]State, 0, len(s.loops))
	for _, l := range s.loops {
		states = append(states, *l.state.Load())
	}
	slices.SortFunc(states, func(a, b State) int { return labels.Compare(a.Labels, b.Labels) })
	return states
}

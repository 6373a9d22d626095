// Package fairness implements API Priority and Fairness (flow control), which keeps one client from
// starving the others.
//
// A FlowSchema matches requests and assigns them to a priority level. A PriorityLevelConfiguration
// sets that level's share of the server's concurrency limit, which is counted in seats. A request
// occupies one seat while it executes, and a large list several. A request that finds no free seat
// is queued at its level or rejected with 429. Long-running requests take no seat, except that a
// watch holds one until it has sent its initial events.
//
// A [Controller] provides the filter in front of the handlers; it reads its configuration from the
// watch cache. The level type is the pure core that decides which request to dispatch next.
package fairness

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/client_golang/prometheus"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/internal/latency"
)

// Config is what a Controller needs.
type Config struct {
	Seats           int         // the server's concurrency limit
	Schemas, Levels *cache.Kind // nil: only the bootstrap configuration
	// Describe returns the attributes of a request.
	Describe func(*http.Request) Request
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
}

// Request holds the attributes by which a request is classified and its work is estimated.
type Request struct {
	authz.Attributes
	Stream  bool // the request is long-running
	Objects int  // the number of objects that a list must scan
}

// Controller classifies requests and assigns them seats.
type Controller struct {
	Config
	metrics *metrics
	rules   atomic.Pointer[rules]

	mu     sync.Mutex // guards changes to the rules and to the levels' limits
	levels map[string]*priorityLevel
}

// rules is an immutable snapshot of the configuration.
type rules struct {
	schemas []*schema // in order of matching precedence
}

type schema struct {
	*flowcontrolv1.FlowSchema
	priorityLevel *priorityLevel
	seed          uint64
	counts        *counts
}

// New returns a Controller with the bootstrap configuration. Run keeps it in sync with the
// cluster's objects.
func New(c Config) (*Controller, error) {
	g := &Controller{Config: c, metrics: newMetrics(c.Metrics), levels: map[string]*priorityLevel{}}
	c.Metrics.MustRegister(loads{g})
	return g, g.configure(nil, nil)
}

// queueTimeout is how long a request may wait in a queue.
const queueTimeout = 15 * time.Second

// Limit is the flow control filter: it passes a request to next once it has its seats.
func (c *Controller) Limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := c.Describe(r)
		if what.Stream && what.Verb != "watch" {
			next.ServeHTTP(w, r)
			return
		}
		s := c.rules.Load().classify(&what.Attributes)
		w.Header().Set(flowcontrolv1.ResponseHeaderMatchedFlowSchemaUID, string(s.UID))
		w.Header().Set(flowcontrolv1.ResponseHeaderMatchedPriorityLevelConfigurationUID, string(s.priorityLevel.spec.UID))
		leave := s.enter(r.Context(), &what)
		if leave == nil {
			w.Header().Set("Retry-After", strconv.Itoa(s.priorityLevel.retryAfter.next(time.Now())))
			http.Error(w, "Too many requests, please try again later.", http.StatusTooManyRequests)
			return
		}
		defer leave()
		if what.Stream {
			r = r.WithContext(context.WithValue(r.Context(), contextKey{}, leave))
		}
		next.ServeHTTP(w, r)
	})
}

type contextKey struct{}

// WatchInitialized releases the seat of a watch that has sent its initial events. From then on the
// watch causes work only when an event occurs.
func WatchInitialized(ctx context.Context) {
	if leave, ok := ctx.Value(contextKey{}).(func()); ok {
		leave()
	}
}

// classify returns the first FlowSchema that matches a request.
func (r *rules) classify(a *authz.Attributes) *schema {
	for _, s := range r.schemas {
		if matches(&s.Spec, a) {
			return s
		}
	}
	return r.schemas[len(r.schemas)-1] // catch-all, which matches every user with a group
}

// enter waits for a request's seats. It returns an idempotent function that releases them, or nil
// if the request is rejected.
func (s *schema) enter(ctx context.Context, r *Request) (leave func()) {
	m, began := s.priorityLevel, time.Now()
	seats := min(m.widest, max(1, int(math.Ceil(float64(r.Objects)/objectsPerSeat))))
	hash := s.seed ^ xxhash.Sum64String(flow(&s.Spec, &r.Attributes))*0x9E3779B97F4A7C15
	t := m.enter(began, hash, seats)
	if t == nil {
		s.counts.full.Inc()
		return nil
	}
	if t.ready != nil && !wait(ctx, t.ready) && m.cancel(time.Now(), t) {
		s.counts.late.Inc()
		s.counts.rejectedAfter.Observe(time.Since(began).Seconds())
		return nil
	}
	s.counts.served.Inc()
	s.counts.servedAfter.Observe(time.Since(began).Seconds())
	var once sync.Once
	return func() { once.Do(func() { m.leave(time.Now(), t) }) }
}

// objectsPerSeat is the number of listed objects that count as one seat of work.
const objectsPerSeat = 100

func wait(ctx context.Context, ready <-chan struct{}) bool {
	defer latency.Exclude(ctx)()
	late := time.NewTimer(queueTimeout)
	defer late.Stop()
	select {
	case <-ready:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// Run tracks the configuration objects and periodically redistributes seats among the priority
// levels, until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	again := time.NewTicker(borrowEvery)
	defer again.Stop()
	for ctx.Err() == nil {
		if err := c.syncConfig(ctx, again.C); err != nil {
			c.Logger.Error("API Priority and Fairness failed to apply its configuration, keeping the previous one", "err", err)
		}
	}
	return nil
}

// syncConfig applies the current configuration objects and returns when one of them changes.
func (c *Controller) syncConfig(ctx context.Context, again <-chan time.Time) (err error) {
	var changes [2]<-chan struct{}
	if c.Schemas != nil && c.Levels != nil {
		schemas, schemasChange := c.Schemas.StateAndWatch(cache.Scope{})
		defer schemasChange.Close()
		levels, levelsChange := c.Levels.StateAndWatch(cache.Scope{})
		defer levelsChange.Close()
		err = c.read(schemas, levels)
		for i, w := range []*cache.Watcher{schemasChange, levelsChange} {
			if _, _, changes[i], _ = w.Poll(nil); changes[i] == nil {
				return err // something has already changed
			}
		}
	}
	for {
		select {
		case <-ctx.Done():
			return err
		case <-changes[0]:
			return err
		case <-changes[1]:
			return err
		case now := <-again:
			c.mu.Lock()
			borrow(now, c.listLocked())
			c.mu.Unlock()
		}
	}
}

// read applies snapshots of the configuration objects.
func (c *Controller) read(schemas, levels cache.State) error {
	s, err := objects[*flowcontrolv1.FlowSchema](schemas)
	if err != nil {
		return err
	}
	l, err := objects[*flowcontrolv1.PriorityLevelConfiguration](levels)
	if err != nil {
		return err
	}
	return c.configure(s, l)
}

func objects[T any](state cache.State) (list []T, err error) {
	state.Range("", "", func(o *cache.Object) bool {
		var obj any
		if obj, err = o.Decoded(); err == nil {
			list = append(list, obj.(T))
		}
		return err == nil
	})
	return list, err
}

// configure builds the rules from the objects. The bootstrap objects apply even if they are not
// stored; otherwise every request would fall into catch-all while they are being created. So
// deleting one has no effect: to disable it, modify it.
func (c *Controller) configure(schemas []*flowcontrolv1.FlowSchema, levels []*flowcontrolv1.PriorityLevelConfiguration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	members := map[string]*priorityLevel{}
	for _, l := range slices.Concat(levels, bootstrap.MandatoryPriorityLevelConfigurations, bootstrap.SuggestedPriorityLevelConfigurations) {
		if members[l.Name] != nil {
			continue
		}
		m, err := c.priorityLevelLocked(l)
		if err != nil {
			return fmt.Errorf("priority level %s: %w", l.Name, err)
		}
		members[l.Name] = m
	}
	r := &rules{}
	known := map[string]bool{}
	for _, s := range slices.Concat(schemas, bootstrap.MandatoryFlowSchemas, bootstrap.SuggestedFlowSchemas) {
		m := members[s.Spec.PriorityLevelConfiguration.Name]
		if m == nil || known[s.Name] {
			continue
		}
		known[s.Name] = true
		r.schemas = append(r.schemas, &schema{FlowSchema: s, priorityLevel: m, seed: xxhash.Sum64String(s.Name), counts: c.metrics.of(m.spec.Name, s.Name)})
	}
	slices.SortFunc(r.schemas, func(a, b *schema) int {
		return cmp.Or(cmp.Compare(a.Spec.MatchingPrecedence, b.Spec.MatchingPrecedence), cmp.Compare(a.Name, b.Name))
	})
	c.levels = members
	list := c.listLocked()
	divide(c.Seats, list)
	borrow(time.Now(), list)
	c.rules.Store(r)
	return nil
}

// priorityLevelLocked returns the state for a priority level. It reuses the existing state if the
// queuing configuration is unchanged. Otherwise the requests in the old queues finish there.
func (c *Controller) priorityLevelLocked(l *flowcontrolv1.PriorityLevelConfiguration) (*priorityLevel, error) {
	queuing := func(l *flowcontrolv1.PriorityLevelConfiguration) *flowcontrolv1.QueuingConfiguration {
		if l.Spec.Limited == nil {
			return nil
		}
		return l.Spec.Limited.LimitResponse.Queuing
	}
	if old := c.levels[l.Name]; old != nil && semantic.Equal(queuing(old.spec), queuing(l)) {
		same := *old
		same.spec = l
		return &same, nil
	}
	m := &priorityLevel{level: newLevel(0), retryAfter: &retryAfter{}, spec: l}
	m.exempt = l.Spec.Type == flowcontrolv1.PriorityLevelEnablementExempt
	if q := queuing(l); q != nil {
		if _, err := m.queued(int(q.Queues), int(q.HandSize), int(q.QueueLengthLimit)); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (c *Controller) listLocked() []*priorityLevel {
	return slices.SortedFunc(maps.Values(c.levels), func(a, b *priorityLevel) int { return cmp.Compare(a.spec.Name, b.spec.Name) })
}

// retryAfter computes the Retry-After seconds for rejected requests. The value grows while many
// requests are rejected.
type retryAfter struct {
	mu       sync.Mutex
	seconds  int
	since    time.Time // start of the current counting interval
	rejected int
}

const maxRetryAfter = 32

func (p *retryAfter) next(now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seconds = max(p.seconds, 1)
	if now.Sub(p.since) >= time.Duration(p.seconds)*time.Second {
		switch {
		case p.rejected >= 3*p.seconds:
			p.seconds = min(2*p.seconds, maxRetryAfter)
		case p.rejected < p.seconds && p.seconds > 1:
			p.seconds--
		}
		p.since, p.rejected = now, 0
	}
	p.rejected++
	return p.seconds
}

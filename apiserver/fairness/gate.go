// Package fairness implements API Priority and Fairness (flow control), which keeps one client from
// starving the others.
//
// A FlowSchema matches requests and assigns them to a priority level. A PriorityLevelConfiguration
// sets that level's share of the server's concurrency limit, which is counted in seats. A request
// occupies one seat while it executes, and a large list several. A request that finds no free seat
// is queued at its level or rejected with 429. Long-running requests take no seat, except that a
// watch holds one until it has sent its initial events.
//
// A [Gate] is the filter in front of the handlers; it reads its configuration from the watch cache.
// The level type is the pure core that decides which request to dispatch next.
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

// Config is what a Gate needs.
type Config struct {
	Seats           int         // requests that are answered at the same time
	Schemas, Levels *cache.Kind // nil: what every cluster begins with
	// Describe tells what a request is about.
	Describe func(*http.Request) Request
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
}

// Request is what a request's place depends on.
type Request struct {
	authz.Attributes
	Stream  bool // its answer lasts as long as the client wants
	Objects int  // that a list has to go through
}

// Gate gives requests their seats.
type Gate struct {
	Config
	metrics *metrics
	rules   atomic.Pointer[rules]

	mu      sync.Mutex // held by who changes the rules or the members' seats
	members map[string]*member
}

// rules are the objects at one moment.
type rules struct {
	schemas []*schema // in the order in which they choose
}

type schema struct {
	*flowcontrolv1.FlowSchema
	member *member
	seed   uint64
	counts *counts
}

// New returns a Gate with the rules that every cluster begins with. Run follows the objects.
func New(c Config) (*Gate, error) {
	g := &Gate{Config: c, metrics: newMetrics(c.Metrics), members: map[string]*member{}}
	c.Metrics.MustRegister(loads{g})
	return g, g.configure(nil, nil)
}

// maxWaiting is how long a request waits for its turn.
const maxWaiting = 15 * time.Second

// Limit lets requests through to next when it is their turn.
func (g *Gate) Limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := g.Describe(r)
		if what.Stream && what.Verb != "watch" {
			next.ServeHTTP(w, r)
			return
		}
		s := g.rules.Load().choose(&what.Attributes)
		w.Header().Set(flowcontrolv1.ResponseHeaderMatchedFlowSchemaUID, string(s.UID))
		w.Header().Set(flowcontrolv1.ResponseHeaderMatchedPriorityLevelConfigurationUID, string(s.member.spec.UID))
		leave := s.enter(r.Context(), &what)
		if leave == nil {
			w.Header().Set("Retry-After", strconv.Itoa(s.member.patience.ask(time.Now())))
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

// Settled gives the seat of a watch back, which has told its client what there is. From now on it only costs something when something happens.
func Settled(ctx context.Context) {
	if leave, ok := ctx.Value(contextKey{}).(func()); ok {
		leave()
	}
}

// choose returns the first schema that wants a request.
func (r *rules) choose(a *authz.Attributes) *schema {
	for _, s := range r.schemas {
		if matches(&s.Spec, a) {
			return s
		}
	}
	return r.schemas[len(r.schemas)-1] // catch-all: it wants everybody who has a group
}

// enter waits for a seat. It returns how to give it back, which may be called more than once, or nil if there is none.
func (s *schema) enter(ctx context.Context, r *Request) (leave func()) {
	m, began := s.member, time.Now()
	seats := min(m.widest, max(1, int(math.Ceil(float64(r.Objects)/objectsPerSeat))))
	hash := s.seed ^ xxhash.Sum64String(flow(&s.Spec, &r.Attributes))*0x9E3779B97F4A7C15
	t := m.enter(began, hash, seats)
	if t == nil {
		s.counts.full.Inc()
		return nil
	}
	if t.ready != nil && !wait(ctx, t.ready) && m.giveUp(time.Now(), t) {
		s.counts.late.Inc()
		s.counts.refusedAfter.Observe(time.Since(began).Seconds())
		return nil
	}
	s.counts.served.Inc()
	s.counts.servedAfter.Observe(time.Since(began).Seconds())
	var once sync.Once
	return func() { once.Do(func() { m.leave(time.Now(), t) }) }
}

// objectsPerSeat is how many objects of a list are as much work as another request.
const objectsPerSeat = 100

func wait(ctx context.Context, ready <-chan struct{}) bool {
	defer latency.Exclude(ctx)()
	late := time.NewTimer(maxWaiting)
	defer late.Stop()
	select {
	case <-ready:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// Run follows the objects, and moves seats to where they are needed, until ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	again := time.NewTicker(borrowEvery)
	defer again.Stop()
	for ctx.Err() == nil {
		if err := g.follow(ctx, again.C); err != nil {
			g.Logger.Error("priority and fairness goes by its old rules", "err", err)
		}
	}
	return nil
}

// follow uses the objects as they are, and returns when one changes.
func (g *Gate) follow(ctx context.Context, again <-chan time.Time) (err error) {
	var changes [2]<-chan struct{}
	if g.Schemas != nil && g.Levels != nil {
		schemas, schemasChange := g.Schemas.StateAndWatch(cache.Scope{})
		defer schemasChange.Close()
		levels, levelsChange := g.Levels.StateAndWatch(cache.Scope{})
		defer levelsChange.Close()
		err = g.read(schemas, levels)
		for i, w := range []*cache.Watcher{schemasChange, levelsChange} {
			if _, _, changes[i], _ = w.Poll(nil); changes[i] == nil {
				return err // there is something new already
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
			g.mu.Lock()
			borrow(now, g.listLocked())
			g.mu.Unlock()
		}
	}
}

// read takes over the objects.
func (g *Gate) read(schemas, levels cache.State) error {
	s, err := objects[*flowcontrolv1.FlowSchema](schemas)
	if err != nil {
		return err
	}
	l, err := objects[*flowcontrolv1.PriorityLevelConfiguration](levels)
	if err != nil {
		return err
	}
	return g.configure(s, l)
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

// configure makes rules of objects. Those that every cluster begins with count even if they are not stored: else everybody would be in catch-all while they are being made.
// To be rid of one, change it; one that is deleted comes back.
func (g *Gate) configure(schemas []*flowcontrolv1.FlowSchema, levels []*flowcontrolv1.PriorityLevelConfiguration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	members := map[string]*member{}
	for _, l := range slices.Concat(levels, bootstrap.MandatoryPriorityLevelConfigurations, bootstrap.SuggestedPriorityLevelConfigurations) {
		if members[l.Name] != nil {
			continue
		}
		m, err := g.memberLocked(l)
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
		r.schemas = append(r.schemas, &schema{FlowSchema: s, member: m, seed: xxhash.Sum64String(s.Name), counts: g.metrics.of(m.spec.Name, s.Name)})
	}
	slices.SortFunc(r.schemas, func(a, b *schema) int {
		return cmp.Or(cmp.Compare(a.Spec.MatchingPrecedence, b.Spec.MatchingPrecedence), cmp.Compare(a.Name, b.Name))
	})
	g.members = members
	list := g.listLocked()
	divide(g.Seats, list)
	borrow(time.Now(), list)
	g.rules.Store(r)
	return nil
}

// memberLocked returns the member of a level, the one that there is if its queues are the same. Else requests that are in the old one finish there.
func (g *Gate) memberLocked(l *flowcontrolv1.PriorityLevelConfiguration) (*member, error) {
	queuing := func(l *flowcontrolv1.PriorityLevelConfiguration) *flowcontrolv1.QueuingConfiguration {
		if l.Spec.Limited == nil {
			return nil
		}
		return l.Spec.Limited.LimitResponse.Queuing
	}
	if old := g.members[l.Name]; old != nil && semantic.Equal(queuing(old.spec), queuing(l)) {
		same := *old
		same.spec = l
		return &same, nil
	}
	m := &member{level: newLevel(0), patience: &patience{}, spec: l}
	m.exempt = l.Spec.Type == flowcontrolv1.PriorityLevelEnablementExempt
	if q := queuing(l); q != nil {
		if _, err := m.queued(int(q.Queues), int(q.HandSize), int(q.QueueLengthLimit)); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (g *Gate) listLocked() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int { return cmp.Compare(a.spec.Name, b.spec.Name) })
}

// patience is how many seconds a refused client is asked to wait. It grows while many are refused.
type patience struct {
	mu      sync.Mutex
	seconds int
	since   time.Time // when counting began
	refused int
}

const maxPatience = 32

func (p *patience) ask(now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seconds = max(p.seconds, 1)
	if now.Sub(p.since) >= time.Duration(p.seconds)*time.Second {
		switch {
		case p.refused >= 3*p.seconds:
			p.seconds = min(2*p.seconds, maxPatience)
		case p.refused < p.seconds && p.seconds > 1:
			p.seconds--
		}
		p.since, p.refused = now, 0
	}
	p.refused++
	return p.seconds
}

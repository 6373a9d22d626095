// Package rules evaluates alerting and recording rules in Prometheus' format.
//
// An [Evaluator] is given all [File] values whenever one changes. An invalid or failing rule affects
// only itself. Alerts keep their state when their file is edited and when the process restarts.
//
// Prometheus' own package is not used: it has no notion of a tenant, and it imports the
// Alertmanager's generated client with the libraries of OpenAPI.
package rules

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/addons/metrics/internal/query"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
)

// maxTenantRules bounds the rules of a namespace.
const maxTenantRules = 100

// Options apply to all rules.
type Options struct {
	Interval       time.Duration // of a group that names none
	Disabled       []string      // names of default alerts
	ExternalLabels labels.Labels // for templates
}

// GroupState is a group after its last evaluation.
type GroupState struct {
	Name, File, Namespace string
	Confined              bool
	Interval              time.Duration
	Limit                 int
	Rules                 []RuleState
}

// RuleState is a rule after its last evaluation. Its maps are replaced, never changed.
type RuleState struct {
	rulefmt.Rule
	Time     time.Time // zero before the first evaluation
	Duration time.Duration
	Err      error

	alerts  map[uint64]Alert
	written map[uint64]labels.Labels
}

// Alerts returns the rule's pending and firing alerts, ordered by labels.
func (r RuleState) Alerts() []Alert {
	return slices.SortedFunc(maps.Values(r.alerts), func(a, b Alert) int { return labels.Compare(a.Labels, b.Labels) })
}

// Evaluator runs each group in a goroutine of its own.
type Evaluator struct {
	db                      *history.DB
	clusterPool, tenantPool *query.Pool
	current                 atomic.Pointer[Options]
	updates                 chan []File

	mu     sync.Mutex
	groups []*group // only Run changes it
}

type group struct {
	*Evaluator
	Group
	file  File
	state atomic.Pointer[[]RuleState]
	stop  func() // returns when the goroutine has ended
}

// New returns an evaluator without rules.
func New(db *history.DB, engine *query.Engine) *Evaluator {
	return &Evaluator{db: db, clusterPool: engine.Pool(2), tenantPool: engine.Pool(2), updates: make(chan []File, 1)}
}

// Update replaces the options and the files. Only one goroutine may call it.
func (e *Evaluator) Update(o Options, files []File) {
	e.current.Store(&o)
	select {
	case <-e.updates:
	default:
	}
	e.updates <- files
}

func (e *Evaluator) options() *Options { return e.current.Load() }

// Run evaluates the rules until ctx ends.
func (e *Evaluator) Run(ctx context.Context) error {
	var warned map[string]func()
	for repeat := time.Tick(eventsink.RepeatInterval); ; {
		select {
		case <-repeat:
			for _, warn := range warned {
				warn()
			}
			for _, g := range e.groups {
				for _, r := range *g.state.Load() {
					g.warn(r)
				}
			}
		case files := <-e.updates:
			warned = e.load(ctx, files, warned)
		case <-ctx.Done():
			for _, g := range e.groups {
				g.stop()
			}
			return nil
		}
	}
}

// load starts and stops groups. It returns a function that reports each error of the files, and calls
// the new ones.
func (e *Evaluator) load(ctx context.Context, files []File, warned map[string]func()) map[string]func() {
	old := map[[2]string]*group{}
	for _, g := range e.groups {
		old[[2]string{g.file.Name, g.Name}] = g
	}
	var groups []*group
	invalid, used := map[string]func(){}, map[string]int{}
	for _, f := range files {
		parsed, errs := Parse(f, e.clusterPool.Parser())
		for _, p := range parsed {
			if f.Namespace == "" {
				p.Rules = slices.DeleteFunc(p.Rules, func(r rulefmt.Rule) bool { return slices.Contains(e.options().Disabled, r.Alert) })
			}
			if room := maxTenantRules - used[f.Namespace]; f.Confined && len(p.Rules) > room {
				errs = append(errs, fmt.Errorf("group %s: the rules from number %d on are left out, since a namespace may have %d", p.Name, room+1, maxTenantRules))
				p.Rules = p.Rules[:room]
			}
			if used[f.Namespace] += len(p.Rules); len(p.Rules) == 0 {
				continue
			}
			key := [2]string{f.Name, p.Name}
			groups = append(groups, e.replace(ctx, old[key], f, p))
			delete(old, key)
		}
		for _, err := range errs[:min(len(errs), 10)] {
			key := f.Name + err.Error()
			if invalid[key] = func() { f.Warn(err) }; warned[key] == nil {
				f.Warn(err)
			}
		}
	}
	for _, g := range old {
		g.stop()
		g.retire(ctx, *g.state.Load())
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.groups = groups
	return invalid
}

// replace returns a running group. Rules with the same name and labels as in the old one, which may
// be nil, keep their alerts.
func (e *Evaluator) replace(ctx context.Context, old *group, f File, p Group) *group {
	if old != nil && reflect.DeepEqual(old.Group, p) {
		return old
	}
	var previous []RuleState
	if old != nil {
		old.stop()
		previous = slices.Clone(*old.state.Load())
	}
	g, states := &group{Evaluator: e, Group: p, file: f}, make([]RuleState, len(p.Rules))
	for i, r := range p.Rules {
		same := func(s RuleState) bool {
			return s.Alert == r.Alert && s.Record == r.Record && maps.Equal(s.Labels, r.Labels)
		}
		if j := slices.IndexFunc(previous, same); j >= 0 {
			states[i] = previous[j]
			previous = slices.Delete(previous, j, j+1)
		}
		states[i].Rule, states[i].Err = r, nil
	}
	g.retire(ctx, previous)
	g.state.Store(&states)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { g.run(ctx) })
	g.stop = func() { cancel(); running.Wait() }
	return g
}

// retire marks the series of rules that were removed as stale.
func (g *group) retire(ctx context.Context, rules []RuleState) {
	for _, r := range rules {
		_ = g.store(ctx, &r, nil, time.Now()) // without markers the series linger for five minutes
	}
}

func (g *group) interval() time.Duration {
	if g.file.Confined {
		return cmp.Or(g.Interval, max(g.options().Interval, minTenantInterval))
	}
	return cmp.Or(g.Interval, g.options().Interval)
}

// run evaluates at instants that depend only on the group's name, so that replicas agree on them.
func (g *group) run(ctx context.Context) {
	for {
		due, ok := history.AwaitInstant(ctx, g.interval(), labels.FromStrings("file", g.file.Name, "group", g.Name))
		if !ok {
			return
		}
		g.evaluate(ctx, due)
	}
}

func (g *group) evaluate(ctx context.Context, now time.Time) {
	states := slices.Clone(*g.state.Load())
	for i, r := range states {
		next := evaluation{group: g, rule: r, now: now}.run(ctx)
		if ctx.Err() != nil {
			break
		}
		if states[i] = next; r.Err == nil {
			g.warn(next)
		}
	}
	g.state.Store(&states)
}

func (g *group) warn(r RuleState) {
	if r.Err != nil {
		g.file.Warn(fmt.Errorf("group %s, rule %s: %w", g.Name, nameOf(r.Rule), r.Err))
	}
}

// Groups returns the state of all groups, in the order of their files.
func (e *Evaluator) Groups() []GroupState {
	e.mu.Lock()
	defer e.mu.Unlock()
	var list []GroupState
	for _, g := range e.groups {
		list = append(list, GroupState{
			Name: g.Name, File: g.file.Name, Namespace: g.file.Namespace, Confined: g.file.Confined,
			Interval: g.interval(), Limit: g.Limit, Rules: *g.state.Load(),
		})
	}
	return list
}

// Alerts returns all pending and firing alerts.
func (e *Evaluator) Alerts() []Alert {
	var list []Alert
	for _, g := range e.Groups() {
		for _, r := range g.Rules {
			list = append(list, r.Alerts()...)
		}
	}
	return list
}

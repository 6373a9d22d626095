// Package upkeep runs the API server's background tasks, which correspond to the post-start hooks
// of kube-apiserver. It creates the default objects (namespaces, RBAC roles, priority classes, flow
// schemas), aggregates ClusterRoles, computes the initial usage of quotas, reconciles the endpoints
// of the "kubernetes" Service with the live masters, compacts the store and deletes expired
// objects.
//
// Every master runs all tasks. Where only one needs to act, the first write to the store wins.
package upkeep

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/loglimit"
)

// Config is what an Upkeep needs.
type Config struct {
	KV           storage.KV
	Cache        *cache.Cache
	Writer       *write.Writer
	Resources    []*registry.Resource
	Table        *registry.Table // with the kinds that users define
	Address      netip.AddrPort  // of this master; zero: it is not announced
	ServiceRange netip.Prefix
	CompactEvery time.Duration // 0: five minutes
	// Authentication is the content of the config map extension-apiserver-authentication. Empty: there is none.
	Authentication map[string]string
	Logger         *slog.Logger
}

// Upkeep is the standing work of one master.
type Upkeep struct {
	Config
	masters map[string]seenLease
	history history
}

// New returns an Upkeep.
func New(c Config) *Upkeep {
	return &Upkeep{Config: c, masters: map[string]seenLease{}}
}

// task is done again and again; an error is logged and the next time tries again.
type task struct {
	name  string
	every time.Duration
	do    func(context.Context) error
}

// Run does every task until ctx ends.
func (u *Upkeep) Run(ctx context.Context) error {
	tasks := []task{
		{"make the system's objects", time.Minute, u.makeSystemObjects},
		{"gather the rules of aggregated roles", 50 * time.Millisecond, u.gatherRules},
		{"count what new quotas limit", 50 * time.Millisecond, u.countQuotas},
		{"check the types in new policies", 50 * time.Millisecond, u.checkPolicies},
		{"make the APIServices of built-in groups", time.Minute, u.makeAPIServices},
		{"make the flow schemas", time.Minute, u.makeFlowControl},
		{"describe the flow schemas", time.Second, u.describeFlowSchemas},
		{"announce this master", renewEvery, u.announce},
		{"compact the store and remove what has expired", cmp.Or(u.CompactEvery, compactEvery), u.tidy},
	}
	if u.Cache.Wait(ctx, 1) != nil {
		return nil
	}
	// The first namespaces come before what the other tasks keep in them. What fails here is tried again, and logged, by the task itself.
	first, cancel := context.WithTimeout(ctx, 10*time.Second)
	_ = u.makeSystemObjects(first)
	cancel()
	var g errgroup.Group
	for _, t := range tasks {
		g.Go(func() error {
			u.repeat(ctx, t)
			return nil
		})
	}
	g.Wait()
	u.withdraw()
	return nil
}

func (u *Upkeep) repeat(ctx context.Context, t task) {
	const afterError = time.Second
	log := loglimit.New(u.Logger)
	for {
		next := t.every
		attempt, cancel := context.WithTimeout(ctx, time.Minute)
		err := t.do(attempt)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			next = min(next, afterError)
			log.Warn(err.Error(), "upkeep: task failed, retrying", "task", t.name, "err", err)
		}
		select {
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
	}
}

// row returns a resource of the table.
func (u *Upkeep) row(group, name string) *registry.Resource {
	for _, r := range u.Resources {
		if r.Group == group && r.Name == name {
			return r
		}
	}
	return nil
}

func (u *Upkeep) target(row *registry.Resource, namespace, name string) write.Target {
	return write.Target{Resource: row, Namespace: namespace, Name: name, Warn: func(string) {}}
}

// follow gives do all objects of a kind, and then waits for the next change of one.
func follow[T registry.Object](ctx context.Context, u *Upkeep, row *registry.Resource, do func([]T) error) error {
	if row == nil { // it is not served
		<-ctx.Done()
		return nil
	}
	kind := u.Cache.Kind(row)
	state, watcher := kind.StateAndWatch(cache.Scope{})
	defer watcher.Close()
	var all []T
	state.Range(kind.Prefix, "", func(o *cache.Object) bool {
		if obj, err := o.Decoded(); err == nil {
			all = append(all, obj.(T))
		}
		return true
	})
	if err := do(all); err != nil {
		return err
	}
	if events, _, more, err := watcher.Poll(nil); err == nil && len(events) == 0 {
		select {
		case <-more:
		case <-ctx.Done():
		}
	}
	return nil
}

// ensure creates an object unless one of its name exists.
func (u *Upkeep) ensure(ctx context.Context, row *registry.Resource, obj registry.Object) error {
	if row == nil {
		return errors.New("a resource that every cluster needs is not served")
	}
	kind := u.Cache.Kind(row)
	if kind.Get(kind.Key(obj.GetNamespace(), obj.GetName())) != nil {
		return nil
	}
	if row.Default != nil {
		row.Default(obj)
	}
	_, err := u.Writer.Create(ctx, u.target(row, obj.GetNamespace(), ""), obj)
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

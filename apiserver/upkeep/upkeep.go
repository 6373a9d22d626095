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

// Config is what a Controller needs.
type Config struct {
	KV           storage.KV
	Cache        *cache.Cache
	Writer       *write.Writer
	Resources    []*registry.Resource
	Table        *registry.Table // includes custom resources
	Address      netip.AddrPort  // of this master; zero: endpoints are not reconciled
	ServiceRange netip.Prefix
	CompactEvery time.Duration // 0: five minutes
	// BeforeCompact, if set, may still read what a compaction discards. It cannot prevent that.
	BeforeCompact func(context.Context) error
	// SecondaryServiceRange is that of the other IP family in a dual-stack cluster.
	SecondaryServiceRange netip.Prefix
	// Authentication is the data of the ConfigMap extension-apiserver-authentication. If it is
	// empty, the ConfigMap is not written.
	Authentication map[string]string
	// CurrentAuthentication, if set, replaces Authentication with data that may change.
	CurrentAuthentication func() map[string]string
	Logger                *slog.Logger
}

// Controller runs the background tasks of one master.
type Controller struct {
	Config
	masters map[string]seenLease
	renewed time.Time // this master's lease
	history history

	published map[string]string // by publishChangedCAs, which alone uses it
}

// New returns a Controller.
func New(c Config) *Controller {
	return &Controller{Config: c, masters: map[string]seenLease{}}
}

// task is a periodic task. An error is logged, and the task is retried.
type task struct {
	name  string
	every time.Duration
	do    func(context.Context) error
}

// Run runs all tasks until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	tasks := []task{
		{"create the system objects", time.Minute, c.ensureSystemObjects},
		{"create missing claims of Services", time.Hour, c.repairClaims},
		{"publish changed CAs", 5 * time.Second, c.publishChangedCAs},
		{"aggregate ClusterRoles", 50 * time.Millisecond, c.aggregateRoles},
		{"compute the usage of new quotas", 50 * time.Millisecond, c.countQuotas},
		{"type-check admission policies", 50 * time.Millisecond, c.checkPolicies},
		{"create the built-in APIServices", time.Minute, c.ensureAPIServices},
		{"create the bootstrap flow control objects", time.Minute, c.ensureFlowControl},
		{"update the status of flow schemas", time.Second, c.updateFlowSchemaStatus},
		{"reconcile the API server endpoints", renewEvery, c.reconcileEndpoints},
		{"compact the store and delete expired objects", cmp.Or(c.CompactEvery, compactEvery), c.compactAndExpire},
	}
	if c.Cache.Wait(ctx, 1) != nil {
		return nil
	}
	// Create the system namespaces first, because other tasks create objects in them. If this
	// fails, the periodic task retries and logs the error.
	first, cancel := context.WithTimeout(ctx, 10*time.Second)
	_ = c.ensureSystemObjects(first)
	cancel()
	var g errgroup.Group
	for _, t := range tasks {
		g.Go(func() error {
			c.repeat(ctx, t)
			return nil
		})
	}
	g.Wait()
	c.withdraw()
	return nil
}

func (c *Controller) repeat(ctx context.Context, t task) {
	const afterError = time.Second
	log := loglimit.New(c.Logger)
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

// resource returns a built-in resource, or nil if it is not served.
func (c *Controller) resource(group, name string) *registry.Resource {
	for _, r := range c.Resources {
		if r.Group == group && r.Name == name {
			return r
		}
	}
	return nil
}

func (c *Controller) target(resource *registry.Resource, namespace, name string) write.Target {
	return write.Target{Resource: resource, Namespace: namespace, Name: name, Warn: func(string) {}}
}

// syncAndWait calls do with all objects of a resource, and then waits for the next change of one.
func syncAndWait[T registry.Object](ctx context.Context, u *Controller, resource *registry.Resource, do func([]T) error) error {
	if resource == nil { // the resource is not served
		<-ctx.Done()
		return nil
	}
	kind := u.Cache.Kind(resource)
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
func (c *Controller) ensure(ctx context.Context, resource *registry.Resource, obj registry.Object) error {
	if resource == nil {
		return errors.New("a required built-in resource is not served")
	}
	kind := c.Cache.Kind(resource)
	if kind.Get(kind.Key(obj.GetNamespace(), obj.GetName())) != nil {
		return nil
	}
	if resource.Default != nil {
		resource.Default(obj)
	}
	_, err := c.Writer.Create(ctx, c.target(resource, obj.GetNamespace(), ""), obj)
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

package write

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// Sent is what a client sends to an action of an object, and is never stored: a Binding, a Scale, the options of a connection.
type Sent struct {
	Operation   admission.Operation
	Kind        schema.GroupVersionKind
	Object, Old registry.Object
}

// AdmitSent shows admission what was sent to an action of the target. It may change the Object.
func (w *Writer) AdmitSent(ctx context.Context, t Target, sent Sent) error {
	a := t.attributes(sent.Operation, sent.Object, sent.Old)
	a.Sent = sent.Kind
	return admission.AdmitSent(ctx, a, cluster{w})
}

// cluster is admission's view of the objects.
type cluster struct{ *Writer }

var _ admission.Cluster = cluster{}

// Get implements admission.Cluster. What the cache lacks is asked of the store, because it may just have been created.
func (c cluster) Get(ctx context.Context, resource schema.GroupResource, namespace, name string) (registry.Object, error) {
	r := c.table.View().Named(resource)
	if r == nil {
		return nil, nil
	}
	return c.Find(ctx, r, namespace, name)
}

// Find implements admission.Cluster.
func (c cluster) Find(ctx context.Context, r *registry.Resource, namespace, name string) (registry.Object, error) {
	kind := c.cache.Kind(r)
	o := kind.Get(kind.Key(namespace, name))
	if o == nil {
		var err error
		if o, err = c.read(ctx, r, kind.Key(namespace, name)); err != nil {
			return nil, err
		}
	}
	if o == nil && r.Group == "" && r.Name == "serviceaccounts" && name == "default" {
		o = awaitCreation(ctx, kind, namespace, name)
	}
	if o == nil {
		return nil, nil
	}
	return o.Decoded()
}

// List implements admission.Cluster.
func (c cluster) List(resource schema.GroupResource, namespace string) ([]registry.Object, error) {
	r := c.table.View().Named(resource)
	if r == nil {
		return nil, nil
	}
	return c.All(r, namespace)
}

// All implements admission.Cluster.
func (c cluster) All(r *registry.Resource, namespace string) (found []registry.Object, err error) {
	kind := c.cache.Kind(r)
	below := kind.Prefix
	if namespace != "" {
		below = kind.Key(namespace, "")
	}
	kind.State().Range(below, "", func(o *cache.Object) bool {
		var obj registry.Object
		if obj, err = o.Decoded(); err == nil {
			found = append(found, obj)
		}
		return err == nil
	})
	return found, err
}

// Versions implements admission.Cluster.
func (c cluster) Versions(r *registry.Resource) (others []*registry.Resource) {
	for _, other := range c.table.View().Rows {
		if other != r && other.Prefix == r.Prefix && r.Prefix != "" {
			others = append(others, other)
		}
	}
	return others
}

// On implements admission.Cluster.
func (c cluster) On(plugin string) bool { return c.plugins.On(plugin) }

// Ask implements admission.Cluster.
func (c cluster) Ask(ctx context.Context, server *webhook.Server, question, answer any) error {
	return c.hooks.Call(ctx, server, question, answer)
}

// Made implements admission.Cluster.
func (c cluster) Made(resource schema.GroupResource, make func(registry.Object) any) (made []any, err error) {
	r := c.table.View().Named(resource)
	if r == nil {
		return nil, nil
	}
	kind := c.cache.Kind(r)
	if kind.Len() == 0 { // as almost always
		return nil, nil
	}
	kind.State().Range(kind.Prefix, "", func(o *cache.Object) bool {
		var m any
		if m, err = o.Made(make); err == nil {
			made = append(made, m)
		}
		return err == nil
	})
	return made, err
}

// Kind implements admission.Cluster.
func (c cluster) Kind(kind schema.GroupVersionKind) *registry.Resource {
	r := c.table.View().Kind(kind)
	if r == nil || r.Prefix == "" { // what is not stored is no object
		return nil
	}
	return r
}

// Merge implements admission.Cluster.
func (c cluster) Merge(kind schema.GroupVersionKind, obj registry.Object, patch map[string]any) (registry.Object, error) {
	return c.ledger.Merge(kind, obj, patch)
}

// Allowed implements admission.Cluster.
func (c cluster) Allowed(a authz.Attributes) (ok bool, reason string) {
	return authz.Allowed(a, c.policy)
}

// awaitCreation waits a moment for an object that a controller makes by itself, such as the service account of a new namespace.
func awaitCreation(ctx context.Context, kind *cache.Kind, namespace, name string) *cache.Object {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, watcher := kind.StateAndWatch(cache.Scope{Namespace: namespace, Name: name})
	defer watcher.Close()
	for {
		if o := kind.Get(kind.Key(namespace, name)); o != nil {
			return o
		}
		events, _, more, err := watcher.Poll(nil)
		switch {
		case err != nil:
			return nil
		case len(events) > 0:
			continue
		}
		select {
		case <-more:
		case <-ctx.Done():
			return nil
		}
	}
}

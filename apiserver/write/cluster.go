package write

import (
	"context"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/internal/latency"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// Sent is the body of a subresource request, which is admitted but never stored: a Binding, a
// Scale, or the options of a connect request.
type Sent struct {
	Operation   admission.Operation
	Kind        schema.GroupVersionKind
	Object, Old registry.Object
}

// AdmitSent runs admission on a subresource request to the target. It may mutate sent.Object.
func (w *Writer) AdmitSent(ctx context.Context, t Target, sent Sent) error {
	a := t.attributes(sent.Operation, sent.Object, sent.Old)
	a.Sent = sent.Kind
	return admission.AdmitSent(ctx, a, cluster{w})
}

// configuresAdmission reports whether the objects of a resource decide how others are admitted.
// Quotas are not among them, because the transaction checks those.
func configuresAdmission(r schema.GroupResource) bool {
	switch r.Group {
	case "":
		return r.Resource == "namespaces" || r.Resource == "limitranges" || r.Resource == "serviceaccounts"
	case "networking.k8s.io", "node.k8s.io", "scheduling.k8s.io", "storage.k8s.io":
		return strings.HasSuffix(r.Resource, "classes")
	case "admissionregistration.k8s.io", "apiextensions.k8s.io":
		return true
	}
	return false
}

// cluster gives admission plugins read access to the cluster's objects.
type cluster struct{ *Writer }

var _ admission.Cluster = cluster{}

// Get implements admission.Cluster. On a cache miss it reads from the store, because the object may
// have just been created.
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

// Plugins gives the admission plugins their configuration.
func (c cluster) Plugins() admission.Plugins { return c.plugins }

// Ask implements admission.Cluster.
func (c cluster) Ask(ctx context.Context, server *webhook.Server, request, response any) error {
	defer latency.Exclude(ctx)()
	return c.hooks.Call(ctx, server, request, response)
}

// Made implements admission.Cluster.
func (c cluster) Made(resource schema.GroupResource, make func(registry.Object) any) (made []any, err error) {
	r := c.table.View().Named(resource)
	if r == nil {
		return nil, nil
	}
	kind := c.cache.Kind(r)
	if kind.Len() == 0 { // the common case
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
	if r == nil || r.Prefix == "" { // virtual resources have no stored objects
		return nil
	}
	return r
}

// Merge implements admission.Cluster.
func (c cluster) Merge(kind schema.GroupVersionKind, obj registry.Object, patch map[string]any) (registry.Object, error) {
	return c.fieldManager.Merge(kind, obj, patch)
}

// Allowed implements admission.Cluster.
func (c cluster) Allowed(a authz.Attributes) (ok bool, reason string) {
	return authz.Allowed(a, c.policy)
}

// awaitCreation waits up to two seconds for an object that a controller is about to create, such as
// the default service account of a new namespace. It returns nil if none appears.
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

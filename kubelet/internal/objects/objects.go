// Package objects caches the API objects that pods refer to, such as ConfigMaps and Secrets.
//
// A node may read only the objects that its pods use, so the [Cache] runs one watch per [Query]
// instead of one per resource. Each pod reads through its own [View]. A watch is shared by all
// views that use it, and ends when the last of them is closed. While the API server is unreachable,
// views keep returning the last known state.
package objects

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/wait"
)

// Resource is the plural name of a resource that can be cached.
type Resource string

// The resources that can be cached.
const (
	ConfigMaps             Resource = "configmaps"
	Secrets                Resource = "secrets"
	RuntimeClasses         Resource = "runtimeclasses"
	ClusterTrustBundles    Resource = "clustertrustbundles"
	PodCertificateRequests Resource = "podcertificaterequests"
)

const (
	syncTimeout = 30 * time.Second // how long a read waits for the first list
	firstRetry  = 200 * time.Millisecond
	maxRetry    = 10 * time.Second
)

// Query selects objects by field and label selectors.
type Query struct {
	Resource                  Resource
	Namespace, Fields, Labels string
}

// Named returns the query for one object.
func Named(resource Resource, namespace, name string) Query {
	return Query{Resource: resource, Namespace: namespace, Fields: fields.OneTermEqualSelector("metadata.name", name).String()}
}

// Cache holds the watches of a node. It is safe for concurrent use.
type Cache struct {
	client kubernetes.Interface

	mu      sync.Mutex // guards entries and the fields of every entry and View
	entries map[Query]*entry
}

// New returns an empty cache.
func New(client kubernetes.Interface) *Cache {
	return &Cache{client: client, entries: map[Query]*entry{}}
}

// View is one pod's access to the cache. It is safe for concurrent use.
type View struct {
	cache   *Cache
	changed func()
	queries map[Query]bool // nil once closed
}

// View returns a new view. The cache calls changed whenever the result of one of the view's queries
// changes. changed must not block or use the cache.
func (c *Cache) View(changed func()) *View {
	return &View{cache: c, changed: changed, queries: map[Query]bool{}}
}

// Watch starts watching a query, if the view does not yet, without waiting for the result.
func (v *View) Watch(q Query) { v.entry(q) }

func (v *View) entry(q Query) *entry {
	c := v.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.queries == nil {
		return nil
	}
	e := c.entries[q]
	if e == nil {
		ctx, cancel := context.WithCancel(context.Background())
		e = &entry{cache: c, stop: cancel, stopped: make(chan struct{}), answered: make(chan struct{}), views: map[*View]bool{}}
		c.entries[q] = e
		go e.run(ctx, q)
	}
	e.views[v], v.queries[q] = true, true
	return e
}

// Close releases the view's watches and waits for those that no other view uses to end.
func (v *View) Close() {
	c := v.cache
	var unused []*entry
	c.mu.Lock()
	for q := range v.queries {
		e := c.entries[q]
		if delete(e.views, v); len(e.views) == 0 {
			delete(c.entries, q)
			unused = append(unused, e)
			e.stop()
		}
	}
	v.queries = nil
	c.mu.Unlock()
	for _, e := range unused {
		<-e.stopped
	}
}

// List returns the objects that a query selects, in no particular order, and keeps watching them.
// T must be the Go type of the resource. The objects are shared and must not be modified.
func List[T any](ctx context.Context, v *View, q Query) ([]*T, error) {
	e := v.entry(q)
	if e == nil {
		return nil, errors.New("the pod has terminated")
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	select {
	case <-e.answered:
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for %s from the API server: %w", q.Resource, ctx.Err())
	}
	v.cache.mu.Lock()
	defer v.cache.mu.Unlock()
	if e.objects == nil {
		return nil, e.err
	}
	var list []*T
	for _, object := range e.objects {
		list = append(list, object.(*T))
	}
	return list, nil
}

// Get is List for one object. It returns an API NotFound error if the object does not exist.
func Get[T any](ctx context.Context, v *View, resource Resource, namespace, name string) (*T, error) {
	list, err := List[T](ctx, v, Named(resource, namespace, name))
	if err != nil {
		return nil, err
	}
	if len(list) == 0 {
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: singular[resource]}, name)
	}
	return list[0], nil
}

// singular holds the names that upstream's kubelet uses in NotFound errors.
var singular = map[Resource]string{ConfigMaps: "configmap", Secrets: "secret", RuntimeClasses: "RuntimeClass"}

// entry is the watch of one query, and the store of its reflector.
type entry struct {
	cache    *Cache
	stop     context.CancelFunc
	stopped  chan struct{} // closed when run returns
	answered chan struct{} // closed after the first list has succeeded or failed

	views   map[*View]bool
	objects map[string]any // by name; nil until a list has succeeded
	err     error          // why the last list failed
}

func (e *entry) run(ctx context.Context, q Query) {
	defer close(e.stopped)
	source, example := e.cache.source(q)
	backoff := wait.Backoff{First: firstRetry, Max: maxRetry}
	for {
		start := time.Now()
		if err := cache.NewReflector(source, example, e, 0).ListAndWatchWithContext(ctx); err != nil {
			e.cache.mu.Lock()
			e.err = err
			e.answerLocked()
			e.cache.mu.Unlock()
		}
		if time.Since(start) > maxRetry {
			backoff.Reset()
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

func (e *entry) answerLocked() {
	select {
	case <-e.answered:
	default:
		close(e.answered)
	}
}

// change applies f to the objects and notifies the views.
func (e *entry) change(f func()) error {
	e.cache.mu.Lock()
	f()
	e.answerLocked()
	views := slices.Collect(maps.Keys(e.views))
	e.cache.mu.Unlock()
	for _, v := range views {
		v.changed()
	}
	return nil
}

func name(object any) string { return object.(metav1.Object).GetName() }

func (e *entry) Add(o any) error    { return e.change(func() { e.objects[name(o)] = o }) }
func (e *entry) Update(o any) error { return e.Add(o) }
func (e *entry) Delete(o any) error { return e.change(func() { delete(e.objects, name(o)) }) }
func (e *entry) Resync() error      { return nil }

func (e *entry) Replace(list []any, _ string) error {
	return e.change(func() {
		e.objects = map[string]any{}
		for _, o := range list {
			e.objects[name(o)] = o
		}
	})
}

// source returns the ListWatch for a query and an object of its type.
func (c *Cache) source(q Query) (*cache.ListWatch, runtime.Object) {
	switch q.Resource {
	case ConfigMaps:
		return listWatch(c.client.CoreV1().ConfigMaps(q.Namespace), q), &corev1.ConfigMap{}
	case Secrets:
		return listWatch(c.client.CoreV1().Secrets(q.Namespace), q), &corev1.Secret{}
	case RuntimeClasses:
		return listWatch(c.client.NodeV1().RuntimeClasses(), q), &nodev1.RuntimeClass{}
	case ClusterTrustBundles:
		return listWatch(c.client.CertificatesV1().ClusterTrustBundles(), q), &certificatesv1.ClusterTrustBundle{}
	case PodCertificateRequests:
		return listWatch(c.client.CertificatesV1().PodCertificateRequests(q.Namespace), q), &certificatesv1.PodCertificateRequest{}
	}
	panic("objects: unknown resource " + q.Resource)
}

type client[L runtime.Object] interface {
	List(context.Context, metav1.ListOptions) (L, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}

func listWatch[L runtime.Object](c client[L], q Query) *cache.ListWatch {
	selected := func(o metav1.ListOptions) metav1.ListOptions {
		o.FieldSelector, o.LabelSelector = q.Fields, q.Labels
		if o.ResourceVersion == "0" {
			o.ResourceVersion = "" // A stale list could miss an object created just before its pod.
		}
		return o
	}
	return &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			return c.List(ctx, selected(o))
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			return c.Watch(ctx, selected(o))
		},
	}
}

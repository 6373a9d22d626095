package garbagecollector

import (
	"context"
	"fmt"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/resource"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// monitors run a metadata informer for every collectable resource, and follow discovery.
type monitors struct {
	server  discovery.DiscoveryInterface
	objects metadata.Interface
	shared  map[schema.GroupVersionResource]sharedWatch
	changed func(resource schema.GroupVersionResource, old, new *metav1.PartialObjectMetadata)
	dropped func(resource schema.GroupVersionResource) // the resource is no longer served

	mu      sync.Mutex // guards the maps
	running map[schema.GroupVersionResource]*monitor
	kinds   map[schema.GroupVersionKind]resource.Resource
	all     sync.WaitGroup
}

type monitor struct {
	stop   context.CancelFunc
	synced cache.InformerSynced
}

// rediscovery is the interval between two discoveries.
const rediscovery = 30 * time.Second

// Events have no owners and expire by themselves.
var ignored = map[schema.GroupResource]bool{
	{Resource: "events"}:                         true,
	{Group: "events.k8s.io", Resource: "events"}: true,
}

func collectable(r resource.Resource) bool {
	return r.Preferred && r.Can("list", "watch", "delete") && !ignored[r.GroupResource()]
}

// refresh starts and stops monitors to match the resources that the server serves now.
func (m *monitors) refresh(ctx context.Context) error {
	served, err := resource.Served(m.server)
	if len(served) == 0 && err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	kinds := map[schema.GroupVersionKind]resource.Resource{}
	wanted := map[schema.GroupVersionResource]bool{}
	for _, r := range served {
		kinds[r.GroupVersion().WithKind(r.Kind)] = r
		if !collectable(r) {
			continue
		}
		wanted[r.GroupVersionResource] = true
		if m.running[r.GroupVersionResource] == nil {
			if err := m.start(ctx, r.GroupVersionResource); err != nil {
				return err
			}
		}
	}
	if err != nil {
		// Discovery failed for some groups. Their resources may still exist.
		for kind, r := range kinds {
			m.kinds[kind] = r
		}
		return err
	}
	m.kinds = kinds
	for r, running := range m.running {
		if !wanted[r] {
			running.stop()
			delete(m.running, r)
			m.dropped(r)
		}
	}
	return nil
}

func (m *monitors) start(ctx context.Context, r schema.GroupVersionResource) error {
	ctx, stop := context.WithCancel(ctx)
	synced, err := m.watch(ctx, r)
	if err != nil {
		stop()
		return fmt.Errorf("watch %s: %w", r.GroupResource(), err)
	}
	m.running[r] = &monitor{stop: stop, synced: synced}
	return nil
}

func (m *monitors) watch(ctx context.Context, r schema.GroupVersionResource) (cache.InformerSynced, error) {
	changed := func(old, new *metav1.PartialObjectMetadata) { m.changed(r, old, new) }
	if watch := m.shared[r]; watch != nil {
		return watch(ctx, changed)
	}
	source := metadatainformer.NewFilteredMetadataInformer(m.objects, r, metav1.NamespaceAll, 0, cache.Indexers{}, nil).Informer()
	if err := source.SetTransform(trim); err != nil {
		return nil, err
	}
	synced, err := informer.Watch(ctx, source, changed)
	if err == nil {
		m.all.Go(func() { source.RunWithContext(ctx) })
	}
	return synced, err
}

// trim drops the metadata that the graph does not need.
func trim(obj any) (any, error) {
	if o, ok := obj.(*metav1.PartialObjectMetadata); ok {
		o.ManagedFields, o.Annotations, o.Labels = nil, nil, nil
	}
	return obj, nil
}

// covers reports whether the initial list of a resource is in the graph.
func (m *monitors) covers(r resource.Resource) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	running := m.running[r.GroupVersionResource]
	return running != nil && running.synced()
}

// synced reports whether the initial lists of all resources are in the graph.
func (m *monitors) synced() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, running := range m.running {
		if !running.synced() {
			return false
		}
	}
	return len(m.running) > 0
}

// find returns the resource for the apiVersion and kind of an owner reference.
func (m *monitors) find(apiVersion, kind string) (resource.Resource, error) {
	version, err := schema.ParseGroupVersion(apiVersion)
	if err != nil {
		return resource.Resource{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.kinds[version.WithKind(kind)]
	if !ok {
		return resource.Resource{}, fmt.Errorf("the server does not serve %s %s", apiVersion, kind)
	}
	return r, nil
}

// kindOf returns the kind of a resource, or "" if it is no longer served.
func (m *monitors) kindOf(r schema.GroupVersionResource) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, served := range m.kinds {
		if served.GroupVersionResource == r {
			return served.Kind
		}
	}
	return ""
}

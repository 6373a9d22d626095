package informer

import (
	"context"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/informers/apps"
	"k8s.io/client-go/informers/autoscaling"
	"k8s.io/client-go/informers/batch"
	"k8s.io/client-go/informers/coordination"
	"k8s.io/client-go/informers/core"
	"k8s.io/client-go/informers/discovery"
	"k8s.io/client-go/informers/internalinterfaces"
	"k8s.io/client-go/informers/networking"
	"k8s.io/client-go/informers/policy"
	"k8s.io/client-go/informers/resource"
	"k8s.io/client-go/informers/storage"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// Source is the watch cache of an API server in this process. An example object names a kind.
type Source interface {
	// Objects lists and watches a kind, or is nil. Others use the same objects, so nothing may modify
	// them. A list must have all writes that were acknowledged before it, and have a timeout.
	Objects(example runtime.Object) cache.ListerWatcher
	// Sync returns when the cache has all writes that were acknowledged before the call.
	Sync(ctx context.Context) error
	// LastChange returns the resourceVersion of a kind's newest event in the cache.
	LastChange(example runtime.Object) int64
}

// factory makes the informers of a Standby. They read its Source in the API groups below, which are
// those that grow with a cluster.
type factory struct {
	informers.SharedInformerFactory
	of       *Standby
	lifetime context.Context
	cancel   context.CancelFunc
}

func (f *factory) Apps() apps.Interface                 { return apps.New(f, "", nil) }
func (f *factory) Autoscaling() autoscaling.Interface   { return autoscaling.New(f, "", nil) }
func (f *factory) Batch() batch.Interface               { return batch.New(f, "", nil) }
func (f *factory) Coordination() coordination.Interface { return coordination.New(f, "", nil) }
func (f *factory) Core() core.Interface                 { return core.New(f, "", nil) }
func (f *factory) Discovery() discovery.Interface       { return discovery.New(f, "", nil) }
func (f *factory) Networking() networking.Interface     { return networking.New(f, "", nil) }
func (f *factory) Policy() policy.Interface             { return policy.New(f, "", nil) }
func (f *factory) Resource() resource.Interface         { return resource.New(f, "", nil) }
func (f *factory) Storage() storage.Interface           { return storage.New(f, "", nil) }

// Start ignores its argument, because the informers outlive the leadership that starts them.
func (f *factory) Start(<-chan struct{}) { f.StartWithContext(f.lifetime) }

func (f *factory) InformerFor(example runtime.Object, throughClient internalinterfaces.NewInformerFunc) cache.SharedIndexInformer {
	return f.SharedInformerFactory.InformerFor(example, func(client kubernetes.Interface, resync time.Duration) cache.SharedIndexInformer {
		var source cache.ListerWatcher
		if f.of.Source != nil {
			source = f.of.Source.Objects(example)
		} else if _, isPod := example.(*corev1.Pod); isPod {
			source = f.of.Pods
		}
		if source == nil {
			return newFanOut(throughClient(client, resync))
		}
		return newShared(source, example)
	})
}

// shared is an informer on the objects of a Source.
type shared struct {
	cache.SharedIndexInformer
	listed atomic.Bool // a list has begun, and has not failed
}

func newShared(source cache.ListerWatcher, example runtime.Object) *shared {
	s, from := &shared{}, cache.ToListerWatcherWithContext(source)
	list := func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		s.listed.Store(true)
		objects, err := from.ListWithContext(ctx, o)
		s.listed.Store(err == nil)
		return objects, err
	}
	tracked := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{ListWithContextFunc: list, WatchFuncWithContext: from.WatchWithContext}, source)
	s.SharedIndexInformer = newFanOut(cache.NewSharedIndexInformer(tracked, example, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}))
	return s
}

// SetTransform keeps the factory's transform from modifying the objects.
func (*shared) SetTransform(cache.TransformFunc) error { return nil }

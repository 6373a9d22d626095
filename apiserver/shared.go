package apiserver

import (
	"context"
	"fmt"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
	clientcache "k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/internal/intern"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wait"
)

const sharedListTimeout = time.Minute

// Shared returns a source for informers in this process. It hands out the watch cache's own decoded
// objects, so that a master holds each once and not once per component. Nothing may modify them, not
// even an informer's transform. There is no authorization, and selectors are not supported.
func (s *Server) Shared() informer.Source { return sharedCache{s} }

type sharedCache struct{ *Server }

func (s sharedCache) Sync(ctx context.Context) error { return s.cache.Sync(ctx) }

func (s sharedCache) Objects(example runtime.Object) clientcache.ListerWatcher {
	if kind := s.kindOf(example); kind != nil {
		return sharedKind{s.Server, kind}
	}
	return nil
}

func (s sharedCache) LastChange(example runtime.Object) int64 {
	if kind := s.kindOf(example); kind != nil {
		return int64(kind.Since())
	}
	return 0
}

// kindOf returns nil unless example is of a built-in kind that is stored.
func (s sharedCache) kindOf(example runtime.Object) *cache.Kind {
	kinds, _, err := scheme.Scheme.ObjectKinds(example)
	if err != nil {
		return nil
	}
	return s.cache.Kind(s.table.View().Kind(kinds[0]))
}

// SharedPods returns the pods of [Server.Shared].
//
// Deprecated: Use [Server.Shared].
func (s *Server) SharedPods() clientcache.ListerWatcher { return s.Shared().Objects(&corev1.Pod{}) }

// predecodeEvery is long enough for most pods to have reached their final state.
const predecodeEvery = 10 * time.Second

// PredecodePods keeps the objects of [Server.SharedPods] decoded until ctx ends, for informers that
// start later.
//
// Deprecated: Informers on [Server.Shared] run in every master, and keep their objects decoded.
func (s *Server) PredecodePods(ctx context.Context) error {
	pods := s.SharedPods().(sharedKind)
	for done := kv.Revision(0); wait.For(ctx, predecodeEvery); {
		if kind := pods.kind; kind.Since() != done {
			state := kind.State()
			state.Range(kind.Prefix, "", func(o *cache.Object) bool {
				_, _ = o.Shared(pods.compact) // readers of the pod get the error
				return ctx.Err() == nil
			})
			done = state.Since
		}
	}
	return nil
}

type sharedKind struct {
	*Server
	kind *cache.Kind
}

type podModels = intern.Models[podFamily, corev1.Pod]

// podFamily identifies pods that are likely to be nearly equal.
type podFamily struct {
	namespace string
	owner     types.UID
	phase     corev1.PodPhase
}

// compact makes a pod share memory with another of its family.
func (s sharedKind) compact(obj registry.Object) registry.Object {
	pod, ok := obj.(*corev1.Pod)
	if !ok {
		return obj
	}
	family := podFamily{namespace: pod.Namespace, phase: pod.Status.Phase}
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		family.owner = owner.UID
	}
	return s.podModels.Share(family, pod)
}

// IsWatchListSemanticsUnSupported makes a reflector call List first.
func (sharedKind) IsWatchListSemanticsUnSupported() bool { return true }

func (s sharedKind) List(o metav1.ListOptions) (runtime.Object, error) {
	return s.ListWithContext(context.Background(), o)
}

func (s sharedKind) Watch(o metav1.ListOptions) (watch.Interface, error) {
	return s.WatchWithContext(context.Background(), o)
}

// ListWithContext is always consistent, so that a new leader sees all writes of the previous one.
func (s sharedKind) ListWithContext(ctx context.Context, _ metav1.ListOptions) (_ runtime.Object, err error) {
	ctx, cancel := context.WithTimeout(ctx, sharedListTimeout)
	defer cancel()
	if err := s.cache.Sync(ctx); err != nil {
		return nil, fmt.Errorf("list %s: %w", s.kind.Resource.Name, err)
	}
	kind := s.kind
	state, list := kind.State(), &internalversion.List{}
	list.ResourceVersion = strconv.FormatInt(int64(state.Revision), 10)
	state.Range(kind.Prefix, "", func(o *cache.Object) bool {
		var obj runtime.Object
		obj, err = o.Shared(s.compact)
		list.Items = append(list.Items, obj)
		return err == nil
	})
	return list, err
}

func (s sharedKind) WatchWithContext(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	after, err := strconv.ParseInt(o.ResourceVersion, 10, 64)
	if err != nil {
		return nil, apierrors.NewBadRequest("the resourceVersion is not that of a list")
	}
	watcher, err := s.kind.Watch(cache.Scope{}, kv.Revision(after))
	if err != nil {
		return nil, &apierrors.StatusError{ErrStatus: rest.StatusOf(err)}
	}
	out := make(chan watch.Event, 64)
	proxy := watch.NewProxyWatcher(out)
	go func() {
		defer close(out)
		defer watcher.Close()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() {
			select {
			case <-proxy.StopChan():
				cancel()
			case <-ctx.Done():
			}
		}()
		if err := s.forwardEvents(ctx, watcher, out); err != nil {
			sendEvent(ctx, out, watch.Event{Type: watch.Error, Object: new(rest.StatusOf(err))})
		}
	}()
	return proxy, nil
}

var eventTypes = [...]watch.EventType{cache.Added: watch.Added, cache.Modified: watch.Modified, cache.Deleted: watch.Deleted}

func (s sharedKind) forwardEvents(ctx context.Context, watcher *cache.Watcher, out chan<- watch.Event) error {
	var buffer []cache.Event
	for ctx.Err() == nil {
		events, _, more, err := watcher.Poll(buffer[:0])
		if err != nil {
			return err
		}
		for _, e := range events {
			obj, err := e.Object.Shared(s.compact)
			if err != nil {
				return err
			}
			if !sendEvent(ctx, out, watch.Event{Type: eventTypes[e.Type], Object: obj}) {
				return nil
			}
		}
		if buffer = events; more != nil {
			select {
			case <-more:
			case <-ctx.Done():
			}
		}
	}
	return nil
}

func sendEvent(ctx context.Context, out chan<- watch.Event, e watch.Event) bool {
	select {
	case out <- e:
		return true
	case <-ctx.Done():
		return false
	}
}

package informer

import (
	"context"
	"slices"
	"strconv"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

// fanOut is an informer that serves the handlers which are added after its first list through one
// handler of its own. client-go passes each object to each handler over two channels, which was 60 %
// of the cost of showing a new leader's controllers all pods (the failover rows of `make
// bench-cluster`). As there, each handler has a goroutine, and a queue that grows while it is busy.
//
// A handler starts with a snapshot of the cache, and skips the events that this includes. That needs
// resourceVersions which are ordered numbers.
type fanOut struct {
	cache.SharedIndexInformer

	mu          sync.Mutex // guards the list and each pending
	subscribers []*subscriber
}

// event has no old object if it is an addition, and no new one if it is a deletion.
type event struct{ old, new any }

func newFanOut(i cache.SharedIndexInformer) *fanOut {
	f := &fanOut{SharedIndexInformer: i}
	_, _ = i.AddEventHandler(cache.ResourceEventHandlerFuncs{ // fails only if the informer has stopped
		AddFunc:    func(obj any) { f.publish(event{new: obj}) },
		UpdateFunc: func(old, new any) { f.publish(event{old, new}) },
		DeleteFunc: func(obj any) { f.publish(event{old: obj}) },
	})
	return f
}

func (f *fanOut) publish(e event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.subscribers {
		s.pending = append(s.pending, e)
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// snapshotAttempts bounds the tries to copy the cache between two of its changes.
const snapshotAttempts = 10

// AddEventHandler starts a goroutine that only RemoveEventHandler ends.
func (f *fanOut) AddEventHandler(handler cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for range snapshotAttempts {
		version := versionOf(f.GetStore())
		if initial := f.GetStore().List(); version > 0 && version == versionOf(f.GetStore()) {
			ctx, stop := context.WithCancel(context.Background())
			s := &subscriber{of: f, handler: handler, version: version, stop: stop, wake: make(chan struct{}, 1), synced: make(chan struct{})}
			f.subscribers = append(f.subscribers, s)
			go s.run(ctx, initial)
			return s, nil
		}
	}
	return f.SharedIndexInformer.AddEventHandler(handler)
}

func (f *fanOut) RemoveEventHandler(handle cache.ResourceEventHandlerRegistration) error {
	s, ours := handle.(*subscriber)
	if !ours {
		return f.SharedIndexInformer.RemoveEventHandler(handle)
	}
	s.stop()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subscribers = slices.DeleteFunc(f.subscribers, func(other *subscriber) bool { return other == s })
	return nil
}

// subscriber is the registration of one handler.
type subscriber struct {
	of           *fanOut
	handler      cache.ResourceEventHandler
	version      int64 // of its snapshot
	stop         context.CancelFunc
	pending      []event
	wake, synced chan struct{}
}

func (s *subscriber) HasSynced() bool                     { return cache.IsDone(s) }
func (s *subscriber) HasSyncedChecker() cache.DoneChecker { return s }
func (s *subscriber) Name() string                        { return "event handler" }
func (s *subscriber) Done() <-chan struct{}               { return s.synced }

func (s *subscriber) run(ctx context.Context, initial []any) {
	for _, obj := range initial {
		if ctx.Err() != nil {
			return
		}
		s.handler.OnAdd(obj, true)
	}
	clear(initial) // The go statement keeps the slice alive.
	close(s.synced)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		s.of.mu.Lock()
		batch := s.pending
		s.pending = nil
		s.of.mu.Unlock()
		for _, e := range batch {
			switch {
			case ctx.Err() != nil, s.predates(e):
			case e.new == nil:
				s.handler.OnDelete(e.old)
			case e.old == nil:
				s.handler.OnAdd(e.new, false)
			default:
				s.handler.OnUpdate(e.old, e.new)
			}
		}
	}
}

// predates reports whether the snapshot already includes an event.
func (s *subscriber) predates(e event) bool {
	obj := e.new
	if gone, relisted := e.old.(cache.DeletedFinalStateUnknown); relisted {
		// Such a deletion has no version. It does harm only if the snapshot has a successor.
		obj, _, _ = s.of.GetStore().GetByKey(gone.Key)
	} else if obj == nil {
		obj = e.old
	}
	return obj != nil && parseVersion(obj.(metav1.Object).GetResourceVersion()) <= s.version
}

// versionOf returns 0 before the first list.
func versionOf(store cache.Store) int64 { return parseVersion(store.LastStoreSyncResourceVersion()) }

func parseVersion(text string) int64 {
	version, _ := strconv.ParseInt(text, 10, 64) // 0 if it is empty
	return version
}

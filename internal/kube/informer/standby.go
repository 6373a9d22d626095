package informer

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/wait"
)

// catchUpTimeout is how long a new leader waits for its informers before it replaces them.
const catchUpTimeout = 10 * time.Second

// Standby owns the informers of a component that only a leader runs. With a Source they run in every
// candidate, so that a new leader finds caches and indexes filled. Without one they run while it leads.
//
// Event handlers belong to one leadership. Queues and timers that were filled meanwhile would grow
// without bound, and make a new leader act on what it saw during an outage.
//
// It is not safe for concurrent use.
type Standby struct {
	Client    kubernetes.Interface
	Transform cache.TransformFunc // for what is read through Client
	Source    Source              // may be nil
	Pods      cache.ListerWatcher // like Source.Objects, if there is no Source; may be nil
	// Request asks a new factory for the informers and indexes to keep.
	Request func(informers.SharedInformerFactory) error
	Logger  *slog.Logger

	lifetime context.Context
	factory  *factory // nil while no informer runs
}

// Open begins the standby. The caller must call Close, also after an error.
func (s *Standby) Open(ctx context.Context) error {
	if s.lifetime = ctx; s.Source == nil {
		return nil
	}
	return s.start()
}

// Lead calls lead with informers that have not synced yet, or show all writes of earlier leaders.
func (s *Standby) Lead(ctx context.Context, lead func(informers.SharedInformerFactory) error) error {
	if s.Source == nil {
		defer s.Close()
	} else if err := s.catchUp(ctx); ctx.Err() != nil {
		return nil
	} else if err != nil {
		s.Logger.Warn("new leader replaces its informers, which have not caught up", "err", err)
		s.Close()
	}
	if s.factory == nil {
		if err := s.start(); err != nil {
			return err
		}
	}
	return lead(s.factory)
}

// Close stops the informers and waits for them.
func (s *Standby) Close() {
	if s.factory != nil {
		s.factory.cancel()
		s.factory.Shutdown()
		s.factory = nil
	}
}

func (s *Standby) start() error {
	s.factory = &factory{of: s, SharedInformerFactory: informers.NewSharedInformerFactoryWithOptions(s.Client, 0, informers.WithTransform(s.Transform))}
	s.factory.lifetime, s.factory.cancel = context.WithCancel(s.lifetime)
	defer s.factory.Start(nil)
	return s.Request(s.factory)
}

func (s *Standby) catchUp(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, catchUpTimeout)
	err := s.Source.Sync(limited)
	if cancel(); err != nil {
		return err
	}
	for kind := range s.factory.WaitForCacheSync(limited.Done()) { // This only names the kinds.
		example := reflect.New(kind.Elem()).Interface().(runtime.Object)
		if err := reach(ctx, s.factory.InformerFor(example, nil), s.Source.LastChange(example)); err != nil {
			return fmt.Errorf("%v: %w", kind, err)
		}
	}
	return nil
}

// reach waits until an informer has a version, or will have it as soon as it has synced. A kind that
// cannot be listed therefore holds up only those who use it.
func reach(ctx context.Context, i cache.SharedIndexInformer, version int64) error {
	pause, since := wait.Backoff{First: time.Millisecond, Max: 100 * time.Millisecond}, time.Now()
	for versionOf(i.GetStore()) < version {
		if s, ok := i.(*shared); ok && !s.HasSynced() {
			if !s.listed.Load() {
				return nil
			}
			since = time.Now() // To start again would not be faster.
		}
		if time.Since(since) > catchUpTimeout || !pause.Wait(ctx) {
			return fmt.Errorf("the cache is at version %d of %d", versionOf(i.GetStore()), version)
		}
	}
	return nil
}

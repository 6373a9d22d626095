// Package reconcile is the control loop that all controllers share: informers add keys to a work
// queue, and workers process them.
//
// A [Loop] calls a reconcile function that reads the state for one key and moves it one step toward
// the desired state. The function is never called concurrently for the same key. A key that is
// added while it is being processed is processed again, and a key that fails is retried with
// exponential back-off. Objects from the informer caches are shared and must be copied before they
// are modified.
//
// The decisions themselves are in each controller's plan.go.
package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/informer"
)

// Config is what every controller is made of. The informers are started after all controllers were built.
type Config struct {
	Client    kubernetes.Interface
	Informers informers.SharedInformerFactory
	Recorder  record.EventRecorder
	Logger    *slog.Logger
	Queues    workqueue.MetricsProvider
	// Lifetime ends when the controller does. Its event handlers are then removed from the shared
	// informers, which outlive a controller that restarts. Nil: they are never removed.
	Lifetime context.Context
}

// The longest wait between two tries of a key that keeps failing.
const maxRetry = time.Minute

// A reconciliation that takes longer marks its controller as stuck.
const stuckAfter = 10 * time.Minute

// Loop is one controller's queue and workers. K names what is reconciled.
type Loop[K comparable] struct {
	name      string
	lifetime  context.Context
	workers   int
	reconcile func(context.Context, K) error
	logger    *slog.Logger
	queue     workqueue.TypedRateLimitingInterface[K]
	synced    []cache.InformerSynced
}

// NewLoop makes a loop that runs at most workers reconciliations at a time.
func NewLoop[K comparable](cfg Config, name string, workers int, reconcile func(context.Context, K) error) *Loop[K] {
	return &Loop[K]{
		name:      name,
		lifetime:  cmp.Or(cfg.Lifetime, context.Background()),
		workers:   workers,
		reconcile: reconcile,
		logger:    cfg.Logger.With("controller", name),
		queue: workqueue.NewTypedRateLimitingQueueWithConfig(
			workqueue.NewTypedItemExponentialFailureRateLimiter[K](5*time.Millisecond, maxRetry),
			workqueue.TypedRateLimitingQueueConfig[K]{Name: name, MetricsProvider: cfg.Queues},
		),
	}
}

// Watch calls changed for each change that source sees, the objects that exist at the start included. old is nil for an object that is
// new, and new is nil for one that is gone. The loop's workers start only when changed has been called for all that existed.
func Watch[K comparable, T any](l *Loop[K], source cache.SharedInformer, changed func(old, new *T)) error {
	synced, err := informer.Watch(l.lifetime, source, changed)
	if err != nil {
		return fmt.Errorf("controller %s: %w", l.name, err)
	}
	l.synced = append(l.synced, synced)
	return nil
}

// Await makes the workers wait for a cache that is read but causes no work by itself.
func (l *Loop[K]) Await(synced cache.InformerSynced) { l.synced = append(l.synced, synced) }

// Add asks for a look at key.
func (l *Loop[K]) Add(key K) { l.queue.Add(key) }

// AddAfter asks for a look at key once d has passed.
func (l *Loop[K]) AddAfter(key K, d time.Duration) { l.queue.AddAfter(key, d) }

// Run works until ctx ends.
func (l *Loop[K]) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.queue.ShutDown)
	defer stop()
	if !cache.WaitForCacheSync(ctx.Done(), l.synced...) {
		return nil // only the end of ctx breaks the wait
	}
	l.logger.Debug("caches are filled")
	var workers errgroup.Group
	for range l.workers {
		workers.Go(func() error {
			for l.next(ctx) {
			}
			return nil
		})
	}
	return workers.Wait()
}

func (l *Loop[K]) next(ctx context.Context) bool {
	key, shutdown := l.queue.Get()
	if shutdown {
		return false
	}
	defer l.queue.Done(key)
	err := l.guard(ctx, key)
	switch {
	case err == nil:
		l.queue.Forget(key)
	case ctx.Err() != nil:
	default:
		l.queue.AddRateLimited(key)
		// A conflict means that our cache was behind: the retry will see the newer object, and nobody needs to read of it.
		level := slog.LevelWarn
		if apierrors.IsConflict(err) || errors.Is(err, ErrStale) {
			level = slog.LevelDebug
		}
		l.logger.Log(ctx, level, "reconciliation failed, will retry", "key", key, "tries", l.queue.NumRequeues(key), "err", err)
	}
	return true
}

// guard confines a panic to the key that caused it, which is retried like any other failure.
func (l *Loop[K]) guard(ctx context.Context, key K) error {
	defer component.Busy(ctx, stuckAfter)()
	err := component.Catch(func() error { return l.reconcile(ctx, key) })
	if p, ok := errors.AsType[*component.PanicError](err); ok {
		l.logger.Error("reconciliation panicked", "key", key, "panic", p.Value, "stack", string(p.Stack))
		component.Fault(ctx, fmt.Errorf("reconcile %v: %w", key, err))
	}
	return err
}

// ErrStale is returned by a reconcile function that saw that its cache has not caught up with what it did itself.
var ErrStale = errors.New("the cache is behind")

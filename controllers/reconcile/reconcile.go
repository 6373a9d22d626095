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
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// Config is what every controller needs. The informers are started after the controller is built.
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

// confirmAfter is the delay of ConfirmCreation.
const confirmAfter = 30 * time.Second

// A reconciliation that takes longer marks its controller as stuck.
const stuckAfter = 10 * time.Minute

// Loop is one controller's queue and workers. K names what is reconciled.
type Loop[K comparable] struct {
	name      string
	lifetime  context.Context
	workers   int
	reconcile func(context.Context, K) error
	logger    *slog.Logger
	queue     workqueue.TypedDelayingInterface[K]
	order     *order[K]
	retries   *retries[K]
	pace      pace[K]
	synced    []cache.InformerSynced

	prefersChanges bool
	stuckAfter     time.Duration
}

// NewLoop returns a loop that runs at most workers reconciliations at a time.
func NewLoop[K comparable](cfg Config, name string, workers int, reconcile func(context.Context, K) error) *Loop[K] {
	order := &order[K]{}
	queue := workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[K]{Name: name, MetricsProvider: cfg.Queues, Queue: order})
	l := &Loop[K]{
		name:      name,
		lifetime:  cmp.Or(cfg.Lifetime, context.Background()),
		workers:   workers,
		reconcile: reconcile,
		logger:    cfg.Logger.With("controller", name),
		queue:     workqueue.NewTypedDelayingQueueWithConfig(workqueue.TypedDelayingQueueConfig[K]{Name: name, MetricsProvider: cfg.Queues, Queue: queue}),
		order:     order,
		retries:   newRetries[K](),
	}
	context.AfterFunc(l.lifetime, l.queue.ShutDown) // its goroutines must end even if Run is never called
	return l
}

// Watch calls changed for each event of source, including the initial objects. old is nil for an
// added object, and new is nil for a deleted one. The loop's workers start only after changed has
// been called for all initial objects.
func Watch[K comparable, T any](l *Loop[K], source cache.SharedInformer, changed func(old, new *T)) error {
	return l.awaitHandler(informer.Watch(l.lifetime, source, changed))
}

// WatchChanges is Watch without the calls for the initial objects. Use it if these would only queue
// keys that another Watch queues too, as pods do for their owners.
func WatchChanges[K comparable, T any](l *Loop[K], source cache.SharedInformer, changed func(old, new *T)) error {
	return l.awaitHandler(informer.WatchChanges(l.lifetime, source, changed))
}

func (l *Loop[K]) awaitHandler(synced cache.InformerSynced, err error) error {
	if err != nil {
		return fmt.Errorf("controller %s: %w", l.name, err)
	}
	l.Await(synced)
	return nil
}

// Await makes the workers wait until a cache has synced that is read but has no event handler.
func (l *Loop[K]) Await(synced cache.InformerSynced) { l.synced = append(l.synced, synced) }

// PreferChanges makes the keys that are queued while the workers run overtake those from before. A
// new leader then reacts to changes while it is still checking all other objects. Call it before
// Run, and only if no key depends on the initial ones having been reconciled.
func (l *Loop[K]) PreferChanges() { l.prefersChanges = true }

// StuckAfter sets how long a reconciliation may take before the controller counts as stuck. The
// default is 10 minutes. Call it before Run.
func (l *Loop[K]) StuckAfter(d time.Duration) { l.stuckAfter = d }

// Add queues key.
func (l *Loop[K]) Add(key K) { l.queue.Add(key) }

// AddAfter queues key once d has passed.
func (l *Loop[K]) AddAfter(key K, d time.Duration) { l.queue.AddAfter(key, d) }

// ConfirmCreation queues key again after a while. Call it when an object is about to be created: if
// that is deleted again between two lists of an informer, no event will ever mention it.
func (l *Loop[K]) ConfirmCreation(key K) { l.queue.AddAfter(key, confirmAfter) }

// Run works until ctx ends.
func (l *Loop[K]) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.queue.ShutDown)
	defer stop()
	if !cache.WaitForCacheSync(ctx.Done(), l.synced...) {
		return nil // only the end of ctx breaks the wait
	}
	l.logger.Debug("controller caches synced")
	l.order.overtaking.Store(l.prefersChanges)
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
	if shutdown || ctx.Err() != nil { // a queue that is shut down still hands out its remaining keys
		return false
	}
	defer l.queue.Done(key)
	err := l.guard(ctx, key)
	switch {
	case err == nil:
		l.retries.Forget(key)
	case ctx.Err() != nil:
	default:
		// A conflict only means that the cache was stale. The retry will see the newer object.
		level, delay := slog.LevelDebug, l.retries.When(key)
		if !apierrors.IsConflict(err) && !errors.Is(err, ErrStale) {
			level, delay = slog.LevelWarn, max(delay, l.retries.turn(time.Now()))
		}
		l.queue.AddAfter(key, delay)
		l.logger.Log(ctx, level, "reconciliation failed, will retry", "key", key, "tries", l.retries.NumRequeues(key), "err", err)
	}
	return true
}

// guard confines a panic to the key that caused it, which is retried like any other failure.
func (l *Loop[K]) guard(ctx context.Context, key K) error {
	defer component.Busy(ctx, cmp.Or(l.stuckAfter, stuckAfter))()
	err := component.Catch(func() error { return l.reconcile(ctx, key) })
	if p, ok := errors.AsType[*component.PanicError](err); ok {
		l.logger.Error("reconciliation panicked", "key", key, "panic", p.Value, "stack", string(p.Stack))
		component.Fault(ctx, fmt.Errorf("reconcile %v: %w", key, err))
	}
	return err
}

// ErrStale is returned by a reconcile function that finds its cache to be behind the server. The key
// is retried without a warning.
var ErrStale = errors.New("the cache is behind")

// Package scheduler assigns pods to nodes.
//
// The scheduling queue yields the next pod, the scheduling cycle selects a node from a snapshot of
// the cluster state, and the binding is sent asynchronously while the next pod is scheduled. The
// queue, cycle and state are pure: they receive the time and the cluster as values. This file feeds
// them from informers and writes the results to the API. Package plugins filters and scores the
// nodes.
//
// An unschedulable pod gets a PodScheduled condition and an event that say how many nodes failed
// for each reason. It is retried after a cluster event that could make it schedulable. The
// scheduler does not preempt pods.
package scheduler

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/election"
	"github.com/xebec-io/xebec/internal/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/plugins"
)

// Config is what the scheduler needs of the cluster.
type Config struct {
	Client   kubernetes.Interface
	Identity string // of this master in the election
	Name     string // pods with this schedulerName are ours; default "default-scheduler"

	Election   election.Timing
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const (
	// parallel bounds the requests in flight: bindings and conditions.
	parallel = 32
	// requestTimeout limits each request. After a timeout, the pod is retried.
	requestTimeout = 30 * time.Second
	// housekeeping is the interval for expiring assumed pods and flushing unschedulable ones.
	housekeeping = 10 * time.Second
	// A scheduling cycle that takes longer, the wait for a request slot included, is stuck.
	stuckAfter = 5 * time.Minute
)

// Run schedules pods whenever this master leads, until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Name == "" {
		cfg.Name = corev1.DefaultSchedulerName
	}
	metrics := newMetrics(cfg.Registerer)
	lease := election.Config{Client: cfg.Client, Name: "kube-scheduler", Identity: cfg.Identity, Timing: cfg.Election, Logger: cfg.Logger}
	return election.Run(ctx, lease, func(ctx context.Context) error { return lead(ctx, cfg, metrics) })
}

// scheduler is the state of one term as leader.
type scheduler struct {
	Config
	metrics  *metrics
	recorder record.EventRecorder
	state    *state
	queue    *queue
	cycle    *cycle
	requests errgroup.Group
}

func lead(ctx context.Context, cfg Config, m *metrics) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	events := record.NewBroadcaster(record.WithContext(ctx))
	defer events.Shutdown()
	events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: cfg.Client.CoreV1().Events("")})

	factory := informers.NewSharedInformerFactoryWithOptions(cfg.Client, 0, informers.WithTransform(informer.Trim))
	core := factory.Core().V1()
	namespaces := core.Namespaces().Lister()
	s := &scheduler{
		Config:   cfg,
		metrics:  m,
		recorder: events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: cfg.Name}),
		queue:    newQueue(),
		cycle:    &cycle{plugins: plugins.All(), random: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))},
		state: newState(func(name string) labels.Set {
			if namespace, err := namespaces.Get(name); err == nil {
				return namespace.Labels
			}
			return nil
		}),
	}
	s.requests.SetLimit(parallel)

	nodes, err := informer.Watch(ctx, core.Nodes().Informer(), s.nodeChanged)
	if err != nil {
		return err
	}
	pods, err := informer.Watch(ctx, core.Pods().Informer(), s.podChanged)
	if err != nil {
		return err
	}
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	defer stop() // before Shutdown, which waits for the informers
	// Scheduling against a partial cache would overcommit nodes.
	if cache.WaitForCacheSync(ctx.Done(), nodes, pods, core.Namespaces().Informer().HasSynced) {
		component.Guard(ctx, func() { s.run(ctx) })
	}
	return s.requests.Wait()
}

func (s *scheduler) run(ctx context.Context) {
	tick := time.NewTicker(housekeeping)
	defer tick.Stop()
	for ctx.Err() == nil {
		next, wait := s.queue.take(time.Now())
		if next != nil {
			s.schedule(ctx, next)
			continue
		}
		s.metrics.waiting(s.queue)
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-s.queue.signal:
		case <-timer.C:
		case now := <-tick.C:
			s.queue.flush(now)
			if expired := s.state.expire(now); expired > 0 {
				s.Logger.Warn("scheduler expired assumed pods whose bindings never appeared", "pods", expired)
				s.queue.wake(framework.PodGone, now)
			}
		}
		timer.Stop()
	}
}

// schedule tries to find a node for one pod. It returns before the result is written.
func (s *scheduler) schedule(ctx context.Context, e *entry) {
	defer component.Busy(ctx, stuckAfter)()
	start := time.Now()
	pod := e.trying
	node, problem := s.cycle.place(pod, s.state.snapshot())
	if problem != nil {
		s.metrics.tried(unschedulable, time.Since(start))
		s.queue.markUnschedulable(e, problem.wakes, time.Now())
		s.requests.Go(func() error {
			component.Guard(ctx, func() { s.explain(ctx, pod, corev1.PodReasonUnschedulable, problem) })
			return nil
		})
		return
	}
	s.state.assume(pod, node.Name)
	s.metrics.tried(scheduled, time.Since(start))
	s.requests.Go(func() error {
		component.Guard(ctx, func() { s.bind(ctx, e, pod, node.Name) })
		return nil
	})
}

func (s *scheduler) bind(ctx context.Context, e *entry, pod *framework.Pod, node string) {
	request, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := s.Client.CoreV1().Pods(pod.Namespace).Bind(request, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		Target:     corev1.ObjectReference{Kind: "Node", Name: node},
	}, metav1.CreateOptions{})
	if err == nil {
		s.state.accepted(pod.UID, time.Now())
		s.queue.remove(pod.UID)
		s.recorder.Eventf(pod.Pod, corev1.EventTypeNormal, "Scheduled", "Successfully assigned %v/%v to %v", pod.Namespace, pod.Name, node)
		return
	}
	s.state.forget(pod.UID)
	s.queue.wake(framework.PodGone, time.Now()) // its assumed resources are free again
	if apierrors.IsNotFound(err) || ctx.Err() != nil {
		s.queue.remove(pod.UID)
		return
	}
	s.metrics.attempts.WithLabelValues(failed).Inc()
	s.Logger.Warn("scheduler failed to bind a pod, will retry", "pod", cache.MetaObjectToName(pod), "node", node, "err", err)
	s.queue.retry(e, time.Now())
	if !apierrors.IsConflict(err) { // a conflict means that the pod is bound already, which the watch will show
		s.explain(ctx, pod, corev1.PodReasonSchedulerError, fmt.Errorf("bind to %s: %w", node, err))
	}
}

// explain records in an event and in the PodScheduled condition why a pod has no node.
func (s *scheduler) explain(ctx context.Context, pod *framework.Pod, reason string, problem error) {
	message := problem.Error()
	s.recorder.Event(pod.Pod, corev1.EventTypeWarning, "FailedScheduling", message)
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == reason && c.Message == message {
			return
		}
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": pod.UID},
		"status": map[string]any{"conditions": []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: reason, Message: message,
			ObservedGeneration: pod.Generation, LastTransitionTime: metav1.Now(),
		}}},
	})
	if err == nil {
		request, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		_, err = s.Client.CoreV1().Pods(pod.Namespace).Patch(request, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil && !apierrors.IsNotFound(err) && !errors.Is(err, context.Canceled) {
		s.Logger.Warn("scheduler failed to update the PodScheduled condition", "pod", cache.MetaObjectToName(pod), "err", err)
	}
}

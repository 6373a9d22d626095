// Package autoscaler carries out HorizontalPodAutoscalers.
//
// replicas.go turns one metric into a replica count, and behavior.go stabilizes and limits that
// count; both are pure. step.go runs them for one autoscaler and records conditions and events with
// upstream's reasons.
//
// The arithmetic is upstream's except where a comment says otherwise, but decisions are more
// frequent: the resource metrics add-on measures when it is asked, so each decision has a new sample.
// Rate limits are therefore per period, never per decision, and a status that differs only in metric
// values is written at upstream's pace.
package autoscaler

import (
	"context"
	"slices"
	"sync"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	listers "k8s.io/client-go/listers/autoscaling/v2"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/internal/scale"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 16
	// The pause between two decisions. Adapters for custom and external metrics are asked less often,
	// because their queries cost more.
	resourceInterval = 2 * time.Second
	adapterInterval  = 5 * time.Second
	stepTimeout      = time.Minute
)

// Controller scales the targets of all autoscalers.
type Controller struct {
	reconcile.Config
	loop        *reconcile.Loop[cache.ObjectName]
	autoscalers listers.HorizontalPodAutoscalerLister
	pods        informer.ByLabels[*corev1.Pod]

	mu     sync.Mutex                   // guards states and each state's selector
	states map[string]map[string]*state // by namespace and name
}

// state is what is remembered of one autoscaler. Only its worker uses it, but for selector.
type state struct {
	history
	cpu        cpuHistory
	uid        types.UID
	generation int64
	target     *scale.Resource // nil: to be discovered
	selector   labels.Selector // of the target's pods; nil while unknown

	// reported is the last write of the status, which the cache may not have yet.
	reported             *autoscalingv2.HorizontalPodAutoscaler
	reportedAt, warnedAt time.Time
	// scaledToZero is kept apart from the status, since a failed write of that must not lose it.
	scaledToZero *bool
	// askedForZero means that the last decision was to scale to zero. Its write may have taken effect
	// although it failed.
	askedForZero bool
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	autoscalers, pods := cfg.Informers.Autoscaling().V2().HorizontalPodAutoscalers(), cfg.Informers.Core().V1().Pods().Informer()
	c := &Controller{Config: cfg, autoscalers: autoscalers.Lister(), pods: informer.IndexLabels[*corev1.Pod](pods), states: map[string]map[string]*state{}}
	c.loop = reconcile.NewLoop(cfg, "horizontalpodautoscaler", workers, c.reconcile)
	c.loop.Await(pods.HasSynced)
	return c, reconcile.Watch(c.loop, autoscalers.Informer(), func(old, new *autoscalingv2.HorizontalPodAutoscaler) {
		if new == nil {
			c.loop.Add(cache.MetaObjectToName(old))
		} else if old == nil || !equality.Semantic.DeepEqual(old.Spec, new.Spec) {
			c.loop.Add(cache.MetaObjectToName(new))
		}
	})
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	cached, err := c.autoscalers.HorizontalPodAutoscalers(key.Namespace).Get(key.Name)
	if err != nil || federationapi.IsTemplate(cached) {
		c.forget(key)
		return nil // a lister's only error is NotFound
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	s := &step{Controller: c, state: c.stateOf(cached), autoscaler: cached.DeepCopy(), now: time.Now()}
	if s.reported != nil {
		s.autoscaler.Status = *s.reported.Status.DeepCopy()
	}
	before := s.autoscaler.Status.DeepCopy()
	rescaled := s.run(ctx)

	// Errors are in the conditions and events. The next attempt comes at the usual time.
	pause := resourceInterval
	if slices.ContainsFunc(cached.Spec.Metrics, needsAdapter) {
		if pause = adapterInterval; rescaled {
			pause = upstreamPeriod // The metric lags, and acting on it again would compound the step.
		}
	}
	c.loop.AddAfter(key, pause)
	s.report(ctx, before, cached)
	return nil
}

func needsAdapter(m autoscalingv2.MetricSpec) bool {
	return m.Resource == nil && m.ContainerResource == nil
}

// report writes the status if it has changed enough.
func (s *step) report(ctx context.Context, before *autoscalingv2.HorizontalPodAutoscalerStatus, cached *autoscalingv2.HorizontalPodAutoscaler) {
	status := s.autoscaler.Status
	if s.now.Sub(s.reportedAt) < upstreamPeriod {
		status.CurrentMetrics = before.CurrentMetrics
	} else {
		before = &cached.Status // Somebody else may have written it.
	}
	if equality.Semantic.DeepEqual(*before, status) {
		return
	}
	written, err := s.Client.AutoscalingV2().HorizontalPodAutoscalers(cached.Namespace).UpdateStatus(ctx, s.autoscaler, metav1.UpdateOptions{})
	if err == nil {
		s.reported, s.reportedAt = written, s.now
	} else if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		s.warn("FailedUpdateStatus", err)
	}
}

func (c *Controller) stateOf(a *autoscalingv2.HorizontalPodAutoscaler) *state {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.states[a.Namespace] == nil {
		c.states[a.Namespace] = map[string]*state{}
	}
	s := c.states[a.Namespace][a.Name]
	if s == nil || s.uid != a.UID {
		s = &state{uid: a.UID, cpu: cpuHistory{}}
		c.states[a.Namespace][a.Name] = s
	}
	if s.generation != a.Generation {
		s.generation, s.target, s.selector, s.cpu = a.Generation, nil, nil, cpuHistory{}
	}
	return s
}

func (c *Controller) forget(key cache.ObjectName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.states[key.Namespace], key.Name); len(c.states[key.Namespace]) == 0 {
		delete(c.states, key.Namespace)
	}
}

// claim records the selector of an autoscaler, which may be nil. It returns the name of another one
// that selects one of the pods, or "".
func (c *Controller) claim(a *autoscalingv2.HorizontalPodAutoscaler, selector labels.Selector, pods []*corev1.Pod) (rival string) {
	// Pods of one template have the same labels, so there are few sets to check.
	var sets []labels.Set
	for _, p := range pods {
		if len(sets) < 16 && !slices.ContainsFunc(sets, func(s labels.Set) bool { return labels.Equals(s, p.Labels) }) {
			sets = append(sets, p.Labels)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, other := range c.states[a.Namespace] {
		if name == a.Name {
			other.selector = selector
		} else if other.selector != nil && (rival == "" || name < rival) && slices.ContainsFunc(sets, func(s labels.Set) bool { return other.selector.Matches(s) }) {
			rival = name
		}
	}
	return rival
}

package autoscaler

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelpers "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// These are kube-controller-manager's defaults.
const (
	defaultTolerance = 0.1
	// For this long after a pod's start, its CPU samples count only if it was ready throughout.
	cpuInitialization = 5 * time.Minute
	// They also count only from this long after it became ready. A pod without a readiness probe is
	// ready at once, and samples are short enough to show its start as a load. Upstream has no such rule.
	warmUp = 10 * time.Second
	// A pod that has been unready since this soon after its start has never been ready.
	initialReadiness = 30 * time.Second
)

var errNoPods = errors.New("no pod matches the target's selector")

// sample is a metric's value in thousandths. Values are floats, so that sums cannot overflow.
type sample struct {
	milli  float64
	at     time.Time
	window time.Duration
}

// workload is the state of the scaled object, from which a metric's value gives a replica count.
type workload struct {
	now              time.Time
	wanted, existing int32 // the replicas of the scale's spec and status
	pods             []*corev1.Pod
	behavior         *autoscalingv2.HorizontalPodAutoscalerBehavior
}

// tolerates reports whether a ratio of usage to target is too close to 1 to act on.
func (w workload) tolerates(ratio float64) bool {
	down, up := defaultTolerance, defaultTolerance
	if b := w.behavior; b != nil {
		if b.ScaleDown != nil && b.ScaleDown.Tolerance != nil {
			down = b.ScaleDown.Tolerance.AsApproximateFloat64()
		}
		if b.ScaleUp != nil && b.ScaleUp.Tolerance != nil {
			up = b.ScaleUp.Tolerance.AsApproximateFloat64()
		}
	}
	return 1-down <= ratio && ratio <= 1+up
}

// forTotal returns the replicas for a metric that has one value for the whole workload.
func (w workload) forTotal(milli float64, target autoscalingv2.MetricTarget) (int32, autoscalingv2.MetricValueStatus, error) {
	var status autoscalingv2.MetricValueStatus
	if target.AverageValue != nil && (target.Type != autoscalingv2.ValueMetricType || target.Value == nil) {
		needed := milli / milliOf(*target.AverageValue)
		status.AverageValue = quantity(math.Ceil(milli/float64(max(w.existing, 1))), "")
		// Upstream compares with the pods that exist, and so makes a rollout's surge the new count.
		if w.wanted > 0 && w.tolerates(needed/float64(w.wanted)) {
			return w.wanted, status, nil
		}
		return ceil(needed), status, nil
	}
	if target.Value == nil {
		return 0, status, errors.New("the target has neither value nor averageValue")
	}
	status.Value = quantity(milli, "")
	switch ratio := milli / milliOf(*target.Value); {
	case w.wanted == 0:
		return ceil(ratio), status, nil
	case w.tolerates(ratio):
		return w.wanted, status, nil
	case len(w.pods) == 0:
		return 0, status, errNoPods
	default:
		ready := 0
		for _, p := range w.pods {
			if p.Status.Phase == corev1.PodRunning && pod.Ready(p) {
				ready++
			}
		}
		return ceil(ratio * float64(ready)), status, nil
	}
}

// perPod describes a metric that has a value for each pod.
type perPod struct {
	samples   map[string]sample // by pod name
	target    autoscalingv2.MetricTarget
	resource  corev1.ResourceName // empty for a custom metric
	container string              // empty for the whole pod
}

// forPods returns the replicas at which the pods' average would meet the target.
//
// Pods without a usable sample are assumed to speak against a change: idle when the others ask for
// more replicas, and fully used when they ask for fewer. So a wave of starting pods causes no
// second one, and a gap in the metrics removes no pod.
func (w workload) forPods(m perPod) (replicas int32, status autoscalingv2.MetricValueStatus, err error) {
	if len(w.pods) == 0 {
		return 0, status, errNoPods
	}
	var measured, missing, unready tally
	for _, p := range w.pods {
		if p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed {
			continue
		}
		one := tally{pods: 1}
		if m.target.AverageValue == nil {
			if one.requested, err = request(p, m.container, m.resource); err != nil {
				return 0, status, err
			}
		}
		switch s, found := m.samples[p.Name]; {
		case p.Status.Phase == corev1.PodPending || found && m.resource == corev1.ResourceCPU && w.starting(p, s):
			unready = unready.plus(one)
		case !found:
			missing = missing.plus(one)
		default:
			one.used = s.milli
			measured = measured.plus(one)
		}
	}
	if measured.pods == 0 {
		return 0, status, errors.New("no ready pod has a sample yet")
	}
	status.AverageValue = quantity(measured.used/measured.pods, m.resource)
	if m.target.AverageValue != nil {
		missing.used = missing.pods * milliOf(*m.target.AverageValue)
	} else if m.target.AverageUtilization == nil || measured.requested == 0 {
		return 0, status, errors.New("utilization needs a target averageUtilization and requests above zero")
	} else {
		status.AverageUtilization = new(ceil(measured.percent()))
		missing.used = missing.requested * float64(max(100, *m.target.AverageUtilization)) / 100
	}

	first, assumed := measured.ratio(m.target), measured
	if first > 1 {
		missing.used = 0
		assumed = measured.plus(missing).plus(unready)
	} else if first < 1 {
		assumed = measured.plus(missing)
	}
	ratio := assumed.ratio(m.target)
	replicas = ceil(ratio * assumed.pods)
	// Upstream checks the direction only if it has assumed something. Here a new pod has a sample
	// within seconds, so a rollout's surge would otherwise add replicas below the target.
	reversed := (first > 1) != (ratio > 1) || ratio > 1 && replicas < w.wanted || ratio < 1 && replicas > w.wanted
	if w.tolerates(ratio) || reversed {
		return w.wanted, status, nil
	}
	return replicas, status, nil
}

// starting reports whether a CPU sample may include the burst of the pod's start.
func (w workload) starting(p *corev1.Pod, s sample) bool {
	ready := condition.OfPod(p, corev1.PodReady)
	if ready.Type == "" || p.Status.StartTime == nil {
		return true
	}
	unready, since := ready.Status == corev1.ConditionFalse, ready.LastTransitionTime.Time
	if w.now.Sub(p.Status.StartTime.Time) < cpuInitialization {
		return unready || s.at.Add(-s.window).Before(since.Add(warmUp))
	}
	return unready && since.Sub(p.Status.StartTime.Time) < initialReadiness
}

// tally adds up a set of pods.
type tally struct{ pods, used, requested float64 }

func (t tally) plus(u tally) tally {
	return tally{t.pods + u.pods, t.used + u.used, t.requested + u.requested}
}

// Averages are rounded down as upstream's are, so that both give the same count at a boundary.
func (t tally) percent() float64 { return math.Floor(t.used * 100 / t.requested) }

func (t tally) ratio(target autoscalingv2.MetricTarget) float64 {
	if target.AverageValue != nil {
		return math.Floor(t.used/t.pods) / milliOf(*target.AverageValue)
	}
	return t.percent() / float64(*target.AverageUtilization)
}

// request returns what a pod, or one of its containers, requests of a resource.
func request(p *corev1.Pod, container string, name corev1.ResourceName) (milli float64, err error) {
	if container == "" && resourcehelpers.IsPodLevelRequestsSet(p) {
		q, ok := resourcehelpers.PodRequests(p, resourcehelpers.PodResourcesOptions{})[name]
		if !ok {
			return 0, fmt.Errorf("missing request for %s in the pod-level resources of %s: set one, or use a target of type AverageValue", name, p.Name)
		}
		return milliOf(q), nil
	}
	found := false
	for i, c := range slices.Concat(p.Spec.Containers, p.Spec.InitContainers) {
		lasts := i < len(p.Spec.Containers) || c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
		if !lasts || container != "" && c.Name != container {
			continue
		}
		q, ok := c.Resources.Requests[name]
		if !ok {
			return 0, fmt.Errorf("missing request for %s in container %s of pod %s: set one, or use a target of type AverageValue", name, c.Name, p.Name)
		}
		milli, found = milli+milliOf(q), true
	}
	if !found {
		return 0, fmt.Errorf("pod %s has no container %s", p.Name, container)
	}
	return milli, nil
}

// maxMilli is the largest value that fits an int64 with room for rounding.
const maxMilli = 1 << 62

func milliOf(q resource.Quantity) float64 {
	if approximate := 1000 * q.AsApproximateFloat64(); math.Abs(approximate) > maxMilli {
		return math.Copysign(maxMilli, approximate)
	}
	return float64(q.MilliValue())
}

func quantity(milli float64, of corev1.ResourceName) *resource.Quantity {
	format := resource.DecimalSI
	if of == corev1.ResourceMemory {
		format = resource.BinarySI
	}
	return resource.NewMilliQuantity(int64(max(-maxMilli, min(milli, maxMilli))), format)
}

func ceil(x float64) int32 { return int32(max(0, min(math.Ceil(x), math.MaxInt32))) }

// Package statefulset manages pods with stable identities: web-0, web-1 and so on. A replacement
// pod has the same name as its predecessor, and at most one pod of each name exists at a time.
//
// plan decides which pods to create and delete, in order or in parallel according to
// podManagementPolicy; the controller carries it out.
package statefulset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/stateful"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/podowner"
)

type observed struct {
	set     *appsv1.StatefulSet
	pods    []*corev1.Pod // that the set controls, in whatever phase
	update  string        // name of the revision that the set's template has
	settled bool          // the cache shows all of our pod writes
	now     time.Time
}

type plan struct {
	create []int // ordinals
	remove []*corev1.Pod
	// scalingDown is set once nothing blocks the removal of surplus pods any more.
	scalingDown bool
	status      appsv1.StatefulSetStatus
	again       time.Duration // requeue after this long; 0: only on events
}

// member is one ordinal: its pod, if there is one, and whether that has been ready for long enough.
type member struct {
	ordinal   int
	pod       *corev1.Pod
	available bool
}

func decide(o observed) plan {
	p := plan{status: *o.set.Status.DeepCopy()}
	first, last := ordinals(o.set)
	// One plan creates at most Burst pods, so higher ordinals can wait, however large replicas is.
	members := make([]member, min(last-first, len(o.pods)+podowner.Burst+1))
	for i := range members {
		members[i].ordinal = first + i
	}
	s := &p.status
	s.ObservedGeneration, s.UpdateRevision = o.set.Generation, o.update
	if s.CurrentRevision == "" {
		s.CurrentRevision = o.update
	}
	s.Replicas, s.ReadyReplicas, s.AvailableReplicas, s.CurrentReplicas, s.UpdatedReplicas = 0, 0, 0, 0, 0
	minReady := time.Duration(o.set.Spec.MinReadySeconds) * time.Second
	var condemned []member
	for _, one := range o.pods {
		n, ok := ordinalOf(o.set.Name, one.Name)
		if !ok {
			continue
		}
		wait, ready := pod.AvailableIn(one, minReady, o.now)
		m := member{n, one, ready && wait == 0 && pod.Active(one)}
		if ready && wait > 0 && (p.again == 0 || wait < p.again) {
			p.again = wait
		}
		s.Replicas++
		if pod.Active(one) {
			s.ReadyReplicas += count(ready)
			s.AvailableReplicas += count(m.available)
			s.CurrentReplicas += count(revisionOf(one) == s.CurrentRevision)
			s.UpdatedReplicas += count(revisionOf(one) == o.update)
		}
		if n < first || n >= last {
			condemned = append(condemned, m)
		} else if n-first < len(members) {
			members[n-first] = m
		}
	}
	if s.UpdatedReplicas == s.Replicas && s.AvailableReplicas == s.Replicas && int(s.Replicas) == len(members) {
		s.CurrentRevision, s.CurrentReplicas = o.update, s.UpdatedReplicas // the update is complete
	}
	if !o.settled || o.set.DeletionTimestamp != nil {
		return p
	}
	slices.SortFunc(condemned, func(a, b member) int { return b.ordinal - a.ordinal })
	if p.resize(members, condemned, o.set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement) {
		p.replaceOld(o, members)
	}
	return p
}

// resize creates missing pods, removes surplus ones, and reports whether a rolling update may
// proceed. With inOrder, a pod is created when all lower ordinals are available, and removed when
// all higher ones are gone.
func (p *plan) resize(members, condemned []member, inOrder bool) bool {
	for _, m := range members {
		switch {
		case len(p.create)+len(p.remove) == podowner.Burst:
			return false
		case m.pod == nil:
			p.create = append(p.create, m.ordinal)
		case m.pod.DeletionTimestamp != nil:
		case pod.Terminal(m.pod):
			p.remove = append(p.remove, m.pod)
		}
		if inOrder && !m.available {
			return false
		}
	}
	p.scalingDown = len(condemned) > 0
	for i, m := range condemned {
		// While several surplus pods are unavailable, none of them is removed.
		if inOrder && !m.available && slices.ContainsFunc(condemned[i+1:], func(m member) bool { return !m.available }) {
			return false
		}
		if m.pod.DeletionTimestamp == nil && len(p.remove) < podowner.Burst {
			p.remove = append(p.remove, m.pod)
		}
		if inOrder {
			return false
		}
	}
	return true
}

// replaceOld removes pods of earlier revisions, from the highest ordinal down to the partition and
// within maxUnavailable.
func (p *plan) replaceOld(o observed, members []member) {
	strategy := &o.set.Spec.UpdateStrategy
	if strategy.Type != appsv1.RollingUpdateStatefulSetStrategyType {
		return
	}
	budget := 1
	if u := strategy.RollingUpdate; u != nil && u.MaxUnavailable != nil {
		if n, err := intstr.GetScaledValueFromIntOrPercent(u.MaxUnavailable, len(members), false); err == nil {
			budget = max(1, n)
		}
	}
	for _, m := range members {
		if !m.available {
			budget--
		}
	}
	for _, m := range slices.Backward(members) {
		if m.ordinal < partition(o.set) {
			return
		}
		if m.pod == nil || !pod.Active(m.pod) || revisionOf(m.pod) == o.update {
			continue
		}
		if m.available { // an unavailable pod is replaced at once
			if budget <= 0 {
				return
			}
			budget--
		}
		p.remove = append(p.remove, m.pod)
	}
}

// ordinals returns the first ordinal and the one after the last.
func ordinals(set *appsv1.StatefulSet) (first, end int) {
	if set.Spec.Ordinals != nil {
		first = int(set.Spec.Ordinals.Start)
	}
	return first, first + int(ptr.Deref(set.Spec.Replicas, 1))
}

// partition is the first ordinal that an update reaches.
func partition(set *appsv1.StatefulSet) int {
	first, _ := ordinals(set)
	if u := set.Spec.UpdateStrategy.RollingUpdate; u != nil {
		return first + int(ptr.Deref(u.Partition, 0))
	}
	return first
}

func podName(set *appsv1.StatefulSet, ordinal int) string {
	return fmt.Sprintf("%s-%d", set.Name, ordinal)
}

// ordinalOf reads the number in a pod's name.
func ordinalOf(set, pod string) (int, bool) {
	digits, ok := strings.CutPrefix(pod, set+"-")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 32)
	return int(n), err == nil && n >= 0 && strconv.FormatInt(n, 10) == digits
}

func revisionOf(p *corev1.Pod) string { return p.Labels[appsv1.ControllerRevisionHashLabelKey] }

func count(b bool) int32 {
	if b {
		return 1
	}
	return 0
}

// identify gives a pod the name, host name, labels and claims of an ordinal.
func identify(p *corev1.Pod, set *appsv1.StatefulSet, ordinal int, revision string) *corev1.Pod {
	p.Name = podName(set, ordinal)
	p.Spec.Volumes = stateful.Volumes(set, p.Name, p.Spec.Volumes)
	if p.Labels == nil {
		p.Labels = map[string]string{}
	}
	p.Labels[appsv1.ControllerRevisionHashLabelKey] = revision
	p.Labels[appsv1.StatefulSetPodNameLabel] = p.Name
	p.Labels[appsv1.PodIndexLabel] = strconv.Itoa(ordinal)
	p.Spec.Hostname, p.Spec.Subdomain = p.Name, set.Spec.ServiceName
	return p
}

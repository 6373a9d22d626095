// Package admission decides which pods a node runs, and with which resources.
//
// The scheduler normally sends only pods that fit, but anyone can set spec.nodeName. A [Ledger]
// records what is allocated to each admitted pod. It checks a new pod against the others, picks the
// pods that a critical one preempts, and grants resizes as room becomes free. It does no I/O.
package admission

import (
	"cmp"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// Ledger holds the admitted pods that have not terminated. The zero value is empty. It is safe for
// concurrent use.
type Ledger struct {
	// StaticCPUs refuses the resizes that would change a container's number of exclusive CPUs.
	StaticCPUs bool

	mu      sync.Mutex
	entries []*entry // in the order of admission
	resizes int      // counts the resize requests, to order them
}

type entry struct {
	pod    *corev1.Pod // with the allocated resources in its spec
	wanted *corev1.Pod // set while a resize is pending
	since  int         // value of Ledger.resizes when the resize was requested
	wake   func()
}

// Restore records a pod that was admitted before the kubelet started, without any check. Its
// allocation is what its status reports, so a resize that was pending stays so. It returns the pod
// with that allocation. wake is as for Admit.
func (l *Ledger) Restore(pod *corev1.Pod, wake func()) *corev1.Pod {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.find(pod.UID) == nil {
		l.entries = append(l.entries, &entry{pod: reported(pod), wake: wake})
	}
	return l.find(pod.UID).pod
}

// Admit records a new pod, or returns why the node cannot run it. The caller must stop the returned
// pods before it starts this one. wake is called, and must not block, when a resize of the pod may
// have become possible.
func (l *Ledger) Admit(pod *corev1.Pod, node Node, wake func()) (preempt []*corev1.Pod, _ *Rejection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	others := l.others(pod.UID)
	if rejection := check(pod, node, others); rejection != nil {
		return nil, rejection
	}
	if missing, rejection := fit(pod, node.Allocatable, others); rejection != nil {
		if qos.Critical(pod) {
			preempt = victims(pod, missing, others)
		}
		if preempt == nil {
			return nil, rejection
		}
	}
	l.entries = append(l.entries, &entry{pod: pod, wake: wake})
	return preempt, nil
}

// Has reports whether the pod is recorded.
func (l *Ledger) Has(uid types.UID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.find(uid) != nil
}

// Release frees the resources of a pod that has terminated or was deleted. It is idempotent.
func (l *Ledger) Release(uid types.UID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	released := l.find(uid)
	if released == nil {
		return
	}
	l.entries = slices.DeleteFunc(l.entries, func(e *entry) bool { return e == released })
	for _, e := range l.entries {
		if e.wanted != nil {
			e.wake()
		}
	}
}

// Pods returns the recorded pods, with their allocated resources.
func (l *Ledger) Pods() []*corev1.Pod {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.others("")
}

// Pending says why a resize has not been granted.
type Pending struct{ Reason, Message string }

// Allocate returns the given version of a pod with the resources that are allocated to it. If its
// spec asks for others, they are granted if they fit; otherwise the resize is pending. A pod that is
// not recorded is returned as it is.
func (l *Ledger) Allocate(pod *corev1.Pod, allocatable corev1.ResourceList) (*corev1.Pod, *Pending) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.find(pod.UID)
	if e == nil {
		return pod, nil
	}
	if SameResources(pod, e.pod) {
		e.pod, e.wanted = pod, nil
		return pod, nil
	}
	if l.StaticCPUs && !slices.EqualFunc(Containers(pod), Containers(e.pod), func(a, b *corev1.Container) bool {
		return qos.ExclusiveCPUs(pod, a) == qos.ExclusiveCPUs(e.pod, b)
	}) {
		e.pod, e.wanted = withResources(pod, e.pod), nil
		return e.pod, &Pending{corev1.PodReasonInfeasible, "The static CPU policy cannot change a container's exclusive CPUs in place; replace the pod"}
	}
	if e.wanted == nil {
		l.resizes++
		e.since = l.resizes
	}
	e.pod, e.wanted = withResources(pod, e.pod), pod
	l.grantResizes(allocatable)
	if e.wanted == nil {
		return pod, nil
	}
	if _, rejection := fit(pod, allocatable, nil); rejection != nil {
		return e.pod, &Pending{corev1.PodReasonInfeasible, rejection.Message}
	}
	_, rejection := fit(pod, allocatable, l.others(pod.UID))
	return e.pod, &Pending{corev1.PodReasonDeferred, rejection.Message}
}

// grantResizes grants the pending resizes that fit, in upstream's order: those that request no more
// than before, then by priority, by QoS class, and by how long they have waited. Afterwards every
// resize that is still pending does not fit.
func (l *Ledger) grantResizes(allocatable corev1.ResourceList) {
	grows := func(e *entry) int { return min(len(requests(e.wanted).without(e.pod)), 1) }
	class := func(e *entry) int {
		return slices.Index([]corev1.PodQOSClass{corev1.PodQOSGuaranteed, corev1.PodQOSBurstable, corev1.PodQOSBestEffort}, qos.Class(e.pod))
	}
	for {
		pending := slices.DeleteFunc(slices.Clone(l.entries), func(e *entry) bool { return e.wanted == nil })
		slices.SortFunc(pending, func(a, b *entry) int {
			return cmp.Or(grows(a)-grows(b), cmp.Compare(qos.Priority(b.pod), qos.Priority(a.pod)), class(a)-class(b), a.since-b.since)
		})
		i := slices.IndexFunc(pending, func(e *entry) bool {
			_, rejection := fit(e.wanted, allocatable, l.others(e.pod.UID))
			return rejection == nil || grows(e) == 0
		})
		if i < 0 {
			return
		}
		pending[i].pod, pending[i].wanted = pending[i].wanted, nil
		pending[i].wake()
	}
}

func (l *Ledger) find(uid types.UID) *entry {
	for _, e := range l.entries {
		if e.pod.UID == uid {
			return e
		}
	}
	return nil
}

func (l *Ledger) others(uid types.UID) []*corev1.Pod {
	var pods []*corev1.Pod
	for _, e := range l.entries {
		if e.pod.UID != uid {
			pods = append(pods, e.pod)
		}
	}
	return pods
}

package diagnose

import (
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

func (q *inquiry) deployment(d *appsv1.Deployment) []*cause {
	sets, ok := owned[*appsv1.ReplicaSet](q, d)
	if causes := explainAll(q, sets); len(causes) > 0 {
		return causes
	}
	want := ptr.Deref(d.Spec.Replicas, 1)
	if d.Spec.Paused && d.Status.UpdatedReplicas < want && d.Status.ObservedGeneration == d.Generation {
		return q.certain(Finding{
			Code: "RolloutPaused", Severity: Warning, Object: identify(d), Cause: "The rollout is paused.", Next: kubectl("rollout resume", identify(d)),
			Evidence: []string{about(d, fmt.Sprintf("%d of %d pods are up to date", d.Status.UpdatedReplicas, want))},
		})
	}
	for _, c := range d.Status.Conditions {
		if c.Reason == "ProgressDeadlineExceeded" {
			return q.unknownCause(d, "The rollout has passed its deadline", about(d, c.Message))
		}
	}
	if ok && len(sets) == 0 && !d.Spec.Paused && q.lasted(d.CreationTimestamp, slow) {
		return q.stalled(d, "controllers", "The Deployment has no ReplicaSet")
	}
	if d.Status.UpdatedReplicas < want || d.Status.AvailableReplicas < want || d.Status.Replicas > want {
		q.progress = fmt.Sprintf("It is rolling out: %d of %d pods are up to date, and %d available. %s", d.Status.UpdatedReplicas, want, d.Status.AvailableReplicas, q.progress)
	}
	return nil
}

// rolloutMoves reports whether o is a ReplicaSet in a rolling update that is about to free an old
// pod's place. Until then, its further pods may find no node or no quota.
func (q *inquiry) rolloutMoves(o object) bool {
	current, ok := o.(*appsv1.ReplicaSet)
	if !ok {
		return false
	}
	d, ok := q.controllerOf(current).(*appsv1.Deployment)
	if !ok || d.Spec.Paused {
		return false
	}
	sets, _ := owned[*appsv1.ReplicaSet](q, d)
	var oldPods, moving bool
	for _, s := range sets {
		pods, _ := owned[*corev1.Pod](q, s)
		for _, p := range filter(pods, func(p *corev1.Pod) bool { return p.Spec.NodeName != "" && !hasEnded(p) }) {
			switch {
			case s.UID != current.UID:
				oldPods, moving = true, moving || p.DeletionTimestamp != nil && !q.lasted(*p.DeletionTimestamp, brief)
			case isReady(p):
				moving = moving || !q.lasted(condition.OfPod(p, corev1.PodReady).LastTransitionTime, brief+time.Duration(d.Spec.MinReadySeconds)*time.Second)
			default:
				moving = moving || !q.lasted(p.CreationTimestamp, patience)
			}
		}
	}
	return oldPods && moving
}

func (q *inquiry) replicaSet(s *appsv1.ReplicaSet) []*cause {
	for _, c := range s.Status.Conditions {
		if c.Type == appsv1.ReplicaSetReplicaFailure && c.Status == corev1.ConditionTrue {
			return append(q.rejection(s, c.Message, c.LastTransitionTime), q.podsOf(s, ptr.Deref(s.Spec.Replicas, 1))...)
		}
	}
	return q.podsOf(s, ptr.Deref(s.Spec.Replicas, 1))
}

func (q *inquiry) replicationController(s *corev1.ReplicationController) []*cause {
	for _, c := range s.Status.Conditions {
		if c.Type == corev1.ReplicationControllerReplicaFailure && c.Status == corev1.ConditionTrue {
			return append(q.rejection(s, c.Message, c.LastTransitionTime), q.podsOf(s, ptr.Deref(s.Spec.Replicas, 1))...)
		}
	}
	return q.podsOf(s, ptr.Deref(s.Spec.Replicas, 1))
}

func (q *inquiry) statefulSet(s *appsv1.StatefulSet) []*cause {
	want := ptr.Deref(s.Spec.Replicas, 1)
	causes := q.podsOf(s, want)
	if s.Status.Replicas < want {
		causes = append(causes, q.failedCreate(s)...)
	}
	if len(causes) == 0 && s.Status.UpdatedReplicas < want && s.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType {
		return q.underWay("Its update strategy is OnDelete, so pods are updated only when you delete them.")
	}
	return causes
}

// outdated puts a cause in front of those of a StatefulSet's pod if they lie in a template that has
// changed since. An ordered rollout waits for every pod to be ready, even for the one it would fix.
func (q *inquiry) outdated(pod *corev1.Pod, causes []*cause) []*cause {
	if len(causes) == 0 || isReady(pod) {
		return causes
	}
	s, ok := q.controllerOf(pod).(*appsv1.StatefulSet)
	revision := pod.Labels[appsv1.StatefulSetRevisionLabel]
	if !ok || s.Status.UpdateRevision == "" || revision == s.Status.UpdateRevision || causes[0].Object.Kind == "Node" {
		return causes
	}
	strategy := s.Spec.UpdateStrategy
	waits := strategy.Type == appsv1.RollingUpdateStatefulSetStrategyType && s.Spec.PodManagementPolicy == appsv1.OrderedReadyPodManagement &&
		(strategy.RollingUpdate == nil || ptr.Deref(strategy.RollingUpdate.Partition, 0) == 0)
	if !waits && strategy.Type != appsv1.OnDeleteStatefulSetStrategyType {
		return causes
	}
	return append(q.likely(Finding{
		Code: "PodOutdated", Object: identify(pod), Certain: causes[0].Object == identify(s) && causes[0].Certain, Next: kubectl("delete", identify(pod)),
		Cause:    fmt.Sprintf("Pod %s fails with an earlier template of StatefulSet %s, and gets the current one only when it is deleted.", pod.Name, s.Name),
		Evidence: []string{about(pod, fmt.Sprintf("its revision is %s, and that of the template is %s", revision, s.Status.UpdateRevision))},
	}), causes...)
}

func (q *inquiry) daemonSet(s *appsv1.DaemonSet) []*cause {
	causes := q.podsOf(s, s.Status.DesiredNumberScheduled)
	if s.Status.CurrentNumberScheduled < s.Status.DesiredNumberScheduled {
		causes = append(causes, q.failedCreate(s)...)
	}
	if len(causes) > 0 || s.Status.DesiredNumberScheduled > 0 || s.Status.ObservedGeneration < s.Generation || !q.asked(s) {
		return causes
	}
	selector := labels.Set(s.Spec.Template.Spec.NodeSelector).String()
	if strings.HasPrefix(selector, "xebec.io/") { // an add-on that starts on demand
		return q.underWay("It runs no pods, because nothing uses it yet.")
	}
	f := Finding{
		Code: "NoEligibleNode", Severity: Warning, Object: identify(s), Next: kubectlIn("", "get", "nodes", "--show-labels"),
		Cause: "The DaemonSet runs no pod, because no node matches its node selector, affinity and tolerations.",
	}
	if selector != "" {
		f.Evidence = []string{about(s, "its node selector is "+selector)}
	}
	return q.certain(f)
}

// podsOf explains the pods of a controller that wants so many. A pod that has failed is replaced,
// so it matters only while the controller lacks pods for no other reason.
func (q *inquiry) podsOf(owner object, want int32) []*cause {
	pods, _ := owned[*corev1.Pod](q, owner)
	causes := explainAll(q, filter(pods, func(p *corev1.Pod) bool { return !hasEnded(p) || p.DeletionTimestamp != nil }))
	if len(causes) > 0 || len(filter(pods, isReady)) >= int(want) {
		return causes
	}
	failed := filter(pods, func(p *corev1.Pod) bool {
		return p.Status.Phase == corev1.PodFailed && p.DeletionTimestamp == nil && !q.lasted(p.CreationTimestamp, patience)
	})
	if len(failed) < 2 { // one is an accident
		return nil
	}
	return q.explain(newest(failed))
}

// failedCreate explains a controller that lacks pods and reports rejections only in events.
func (q *inquiry) failedCreate(owner object) []*cause {
	failed := q.lastEvent(owner, withReason("FailedCreate"))
	if failed == nil {
		return nil
	}
	if created := q.lastEvent(owner, func(e *corev1.Event) bool {
		return e.Reason == "SuccessfulCreate" && !strings.Contains(strings.ToLower(e.Message), "created claim")
	}); created != nil && lastSeen(created).After(lastSeen(failed)) {
		return nil
	}
	return q.rejection(owner, failed.Message, q.failingSince(owner, failed))
}

// stalled explains an object that a component of the masters has not acted on.
func (q *inquiry) stalled(o object, component, symptom string) []*cause {
	faults := filter(q.controlPlane(), func(c *cause) bool {
		return c.Code == quorumLost || c.Code == componentFailing && strings.HasPrefix(c.Cause, "Component "+component)
	})
	if len(faults) > 0 {
		return faults
	}
	return q.unknownCause(o, symptom)
}

// templates returns the workloads in a namespace whose pods would have these labels.
func (q *inquiry) templates(namespace string, selector map[string]string) (workloads []object, ok bool) {
	wanted := []*resource{resourceOf[*appsv1.Deployment](), resourceOf[*appsv1.StatefulSet](), resourceOf[*appsv1.DaemonSet](), resourceOf[*appsv1.ReplicaSet]()}
	q.prefetch(wanted, namespace)
	matches := labels.SelectorFromValidatedSet(selector).Matches
	ok = true
	for _, r := range wanted {
		l := q.list(r, namespace)
		ok = ok && l.err == nil
		for _, o := range l.items {
			_, revision := o.(*appsv1.ReplicaSet)
			if (!revision || metav1.GetControllerOfNoCopy(o) == nil) && matches(labels.Set(templateOf(o).Labels)) {
				workloads = append(workloads, o)
			}
		}
	}
	return workloads, ok
}

// templateOf returns a workload's pod template, or nil for another kind.
func templateOf(o object) *corev1.PodTemplateSpec {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return &o.Spec.Template
	case *appsv1.StatefulSet:
		return &o.Spec.Template
	case *appsv1.DaemonSet:
		return &o.Spec.Template
	case *appsv1.ReplicaSet:
		return &o.Spec.Template
	case *corev1.ReplicationController:
		return o.Spec.Template
	}
	return nil
}

func scaledToZero(o object) bool {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return ptr.Deref(o.Spec.Replicas, 1) == 0
	case *appsv1.StatefulSet:
		return ptr.Deref(o.Spec.Replicas, 1) == 0
	case *appsv1.ReplicaSet:
		return ptr.Deref(o.Spec.Replicas, 1) == 0
	}
	return false
}

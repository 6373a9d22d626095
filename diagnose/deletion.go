package diagnose

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	aggregatorv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"

	"github.com/xebec-io/xebec/api/protection"
)

// deletion explains an object that has a deletion timestamp. That of a pod is the end of its grace
// period.
func (q *inquiry) deletion(o object) []*cause {
	since := *o.GetDeletionTimestamp()
	if !q.lasted(since, brief) {
		return q.underWay("%s is being deleted.", identify(o))
	}
	finalizers := o.GetFinalizers()
	switch o := o.(type) {
	case *corev1.Pod:
		if o.Spec.NodeName != "" && (!hasEnded(o) || len(finalizers) == 0) {
			if causes := q.nodeOf(o); causes != nil {
				return causes
			}
			if e := q.lastEvent(o, withReason("FailedKillPod")); e != nil {
				return q.certain(Finding{
					Code: "PodStopFails", Object: identify(o), Cause: fmt.Sprintf("Node %s fails to stop or remove the pod.", o.Spec.NodeName),
					Evidence: []string{q.describeEvent(o, e)}, Next: kubectl("describe", identify(o)),
				})
			}
		}
	case *corev1.Namespace:
		if len(o.Spec.Finalizers) > 0 {
			return q.namespaceDeletion(o)
		}
	case *corev1.PersistentVolumeClaim:
		if users := q.usersOf(o); len(users) > 0 && slices.Contains(finalizers, protection.Claim) {
			return q.claimInUse(o, users)
		}
	case *corev1.PersistentVolume:
		if ref := o.Spec.ClaimRef; o.Status.Phase == corev1.VolumeBound && ref != nil {
			return q.certain(Finding{
				Code: "VolumeInUse", Severity: Warning, Object: identify(o), Next: kubectlIn(ref.Namespace, "describe", "persistentvolumeclaim/"+ref.Name),
				Cause: fmt.Sprintf("PersistentVolume %s is not deleted while it is bound to claim %s/%s.", o.Name, ref.Namespace, ref.Name),
			})
		}
		if causes := q.volumeNode(o); causes != nil {
			return causes
		}
	}
	if slices.Contains(finalizers, metav1.FinalizerDeleteDependents) {
		if dependents := q.dependents(o); len(dependents) > 0 {
			return append(explainAll(q, dependents), q.underWay("%s is waiting for the deletion of %s.", identify(o), identify(dependents[0]))...)
		}
	}
	switch {
	case len(finalizers) > 0 && (q.asked(o) || q.lasted(since, slow)):
		return q.certain(Finding{
			Code: "FinalizerPending", Object: identify(o), Next: kubectl("get", identify(o), "-o", "yaml"),
			Cause: fmt.Sprintf("The deletion of %s waits for the finalizer %s.", identify(o), some(finalizers)),
			Evidence: []string{
				about(o, "it should be gone since "+timestamp(since.Time)),
				"check that the finalizer's controller runs; removing the finalizer skips its cleanup",
			},
		})
	case q.lasted(since, patience):
		return q.unknownCause(o, "A deletion does not complete")
	}
	return q.underWay("%s is being deleted.", identify(o))
}

// dependents returns the workloads and pods that an object owns.
func (q *inquiry) dependents(o object) []object {
	return slices.Concat(ownedObjects[*appsv1.Deployment](q, o), ownedObjects[*appsv1.StatefulSet](q, o), ownedObjects[*appsv1.DaemonSet](q, o),
		ownedObjects[*appsv1.ReplicaSet](q, o), ownedObjects[*batchv1.Job](q, o), ownedObjects[*corev1.Pod](q, o))
}

func ownedObjects[T object](q *inquiry, owner object) (objects []object) {
	typed, _ := owned[T](q, owner)
	for _, o := range typed {
		objects = append(objects, o)
	}
	return objects
}

func (q *inquiry) usersOf(claim *corev1.PersistentVolumeClaim) []*corev1.Pod {
	pods, _ := list[*corev1.Pod](q, claim.Namespace)
	return filter(pods, func(p *corev1.Pod) bool {
		return p.Spec.NodeName != "" && slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return claimName(p, &v) == claim.Name })
	})
}

func (q *inquiry) claimInUse(claim *corev1.PersistentVolumeClaim, users []*corev1.Pod) []*cause {
	staying := filter(users, func(p *corev1.Pod) bool { return p.DeletionTimestamp == nil })
	if len(staying) == 0 {
		return explainAll(q, users)
	}
	return q.certain(Finding{
		Code: "ClaimInUse", Severity: Warning, Object: identify(claim), Next: kubectl("describe", identify(staying[0])),
		Cause: fmt.Sprintf("PersistentVolumeClaim %s is not deleted while pod %s uses it.", claim.Name, staying[0].Name),
	})
}

// namespaceDeletion reads the conditions in which the namespace controller says what is left.
func (q *inquiry) namespaceDeletion(n *corev1.Namespace) (causes []*cause) {
	pods, _ := list[*corev1.Pod](q, n.Name)
	if len(pods) > 0 {
		return append(explainAll(q, pods), q.underWay("Namespace %s is waiting for the deletion of its pods.", n.Name)...)
	}
	if !q.asked(n) && !q.lasted(*n.DeletionTimestamp, slow) {
		return nil
	}
	failing := map[corev1.NamespaceConditionType]string{}
	for _, c := range n.Status.Conditions {
		if c.Status == corev1.ConditionTrue {
			failing[c.Type] = c.Message
		}
	}
	f := Finding{Object: identify(n), Next: kubectl("describe", identify(n))}
	if message := failing[corev1.NamespaceFinalizersRemaining]; message != "" {
		f.Code, f.Cause = "FinalizerPending", fmt.Sprintf("The deletion of namespace %s waits for finalizers of objects in it.", n.Name)
		f.Evidence = []string{message, failing[corev1.NamespaceContentRemaining]}
		causes = q.certain(f)
	}
	if message := failing[corev1.NamespaceDeletionDiscoveryFailure] + failing[corev1.NamespaceDeletionContentFailure]; message != "" {
		services, _ := list[*aggregatorv1.APIService](q, "")
		causes = append(causes, explainAll(q, filter(services, func(s *aggregatorv1.APIService) bool {
			return s.Spec.Service != nil && containsAny(message, s.Spec.Group)
		}))...)
		f.Code, f.Cause = "NamespaceContentUnknown", fmt.Sprintf("Namespace %s is not deleted, because some of its content cannot be listed or deleted.", n.Name)
		f.Evidence = []string{message}
		causes = append(causes, q.certain(f)...)
	}
	if foreign := filter(n.Spec.Finalizers, func(f corev1.FinalizerName) bool { return f != corev1.FinalizerKubernetes }); len(causes) == 0 && len(foreign) > 0 {
		f.Code, f.Cause = "FinalizerPending", fmt.Sprintf("The deletion of namespace %s waits for the finalizer %s.", n.Name, foreign[0])
		return q.certain(f)
	}
	if len(causes) == 0 && q.lasted(*n.DeletionTimestamp, patience) {
		return q.stalled(n, "controllers", "The namespace's deletion does not complete")
	}
	return causes
}

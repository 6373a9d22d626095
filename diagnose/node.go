package diagnose

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

func (q *inquiry) node(node *corev1.Node) []*cause {
	if causes := q.nodeDown(node); causes != nil {
		return causes
	}
	causes := q.nodePressure(node)
	c := condition.OfNode(node, clusterapi.ComponentsHealthy)
	if disk := clusterapi.FullDisk(c.Message); disk != "" {
		causes = append(causes, q.certain(Finding{
			Code: diskFull, Object: identify(node), Cause: fmt.Sprintf("A disk of node %s is full.", node.Name),
			Evidence: []string{about(node, disk)}, Next: "xebec status",
		})...)
	} else if c.Status == corev1.ConditionFalse && q.lasted(c.LastTransitionTime, brief) {
		f := Finding{
			Code: componentFailing, Severity: Warning, Object: identify(node), Cause: fmt.Sprintf("A component of node %s is failing.", node.Name),
			Evidence: []string{about(node, c.Message)}, Next: "xebec status",
		}
		if strings.Contains(c.Message, "certificates: ") && !strings.Contains(c.Message, "certificates: running") {
			f.Code, f.Cause = certificateNotRenewed, fmt.Sprintf("The certificates of node %s cannot be renewed or loaded.", node.Name)
		}
		causes = append(causes, q.certain(f)...)
	}
	if !node.Spec.Unschedulable {
		return causes
	}
	causes = slices.Concat(causes, q.drain(node), q.terminatingOn(node))
	if len(causes) == 0 && q.asked(node) {
		return q.cordoned(node, Warning)
	}
	return causes
}

// nodeDown returns the cause if a node is not ready.
func (q *inquiry) nodeDown(node *corev1.Node) []*cause {
	c := condition.OfNode(node, corev1.NodeReady)
	f := Finding{Object: identify(node), Evidence: []string{about(node, c.Reason, c.Message)}, Next: kubectl("describe", identify(node))}
	switch components := condition.OfNode(node, clusterapi.ComponentsHealthy); {
	case components.Reason == clusterapi.StoreRefused:
		f.Code, f.Cause = "NodeNotReady", fmt.Sprintf("Node %s reports that the store lacks writes which it has seen.", node.Name)
		f.Evidence, f.Next = []string{about(node, components.Message)}, "xebec status"
	case c.Status == corev1.ConditionTrue:
		return nil
	case c.Status == corev1.ConditionUnknown:
		f.Code, f.Cause = "NodeUnreachable", fmt.Sprintf("Node %s has stopped reporting: it is off or cut off, or its xebec process is not running.", node.Name)
		f.Evidence = append(f.Evidence, "it has counted as unreachable since "+timestamp(c.LastTransitionTime.Time))
	case !q.lasted(node.CreationTimestamp, slow) || !q.lasted(c.LastTransitionTime, brief) && !q.asked(node):
		return q.underWay("%s is starting.", identify(node))
	default:
		f.Code, f.Cause = "NodeNotReady", fmt.Sprintf("Node %s reports that it cannot run pods.", node.Name)
	}
	return q.certain(f)
}

func (q *inquiry) nodePressure(node *corev1.Node) (causes []*cause) {
	for _, c := range node.Status.Conditions {
		short := map[corev1.NodeConditionType]string{corev1.NodeMemoryPressure: "memory", corev1.NodeDiskPressure: "disk space", corev1.NodePIDPressure: "process IDs"}[c.Type]
		if short == "" || c.Status != corev1.ConditionTrue {
			continue
		}
		f := Finding{
			Code: "NodePressure", Object: identify(node), Cause: fmt.Sprintf("Node %s is short of %s, so it evicts pods and refuses new ones.", node.Name, short),
			Evidence: []string{about(node, string(c.Type)+": "+c.Message)}, Next: kubectl("describe", identify(node)),
		}
		if claim := fillingClaim(c); claim != "" {
			f.Code, f.Cause = "ClaimOutgrown", fmt.Sprintf("Claim %s has outgrown its size and filled the disk of node %s, which refuses new pods.", claim, node.Name)
			f.Evidence = append(f.Evidence, "enlarge the disk, delete files of the volume on the node, or delete the claim and its pods; the condition ends 5 minutes later")
		}
		causes = append(causes, q.certain(f)...)
	}
	return causes
}

// fillingClaim returns the NAMESPACE/NAME of the claim that a node's condition blames, or "".
func fillingClaim(c corev1.NodeCondition) string {
	_, rest, _ := strings.Cut(c.Message, clusterapi.FilledByClaim)
	claim, _, _ := strings.Cut(rest, ",")
	return claim
}

func (q *inquiry) cordoned(node *corev1.Node, severity Severity) []*cause {
	return q.certain(Finding{
		Code: "NodeCordoned", Severity: severity, Object: identify(node), Cause: fmt.Sprintf("Node %s is cordoned, so it gets no new pods.", node.Name),
		Next: kubectl("uncordon", identify(node)),
	})
}

func (q *inquiry) podsOn(node *corev1.Node) []*corev1.Pod {
	if q.index.byNode == nil {
		q.index.byNode = map[string][]*corev1.Pod{}
		pods, _ := list[*corev1.Pod](q, "")
		for _, pod := range pods {
			q.index.byNode[pod.Spec.NodeName] = append(q.index.byNode[pod.Spec.NodeName], pod)
		}
	}
	return q.index.byNode[node.Name]
}

func (q *inquiry) terminatingOn(node *corev1.Node) []*cause {
	return explainAll(q, filter(q.podsOn(node), func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil }))
}

// drain returns the disruption budgets that keep pods on a cordoned node.
func (q *inquiry) drain(node *corev1.Node) (causes []*cause) {
	for _, pod := range q.podsOn(node) {
		if ref := metav1.GetControllerOfNoCopy(pod); !isReady(pod) || ref != nil && (ref.Kind == "DaemonSet" || ref.Kind == "Node") {
			continue
		}
		budgets, _ := list[*policyv1.PodDisruptionBudget](q, pod.Namespace)
		budgets = filter(budgets, func(b *policyv1.PodDisruptionBudget) bool { return covers(b, pod) })
		if len(budgets) > 1 {
			causes = append(causes, q.certain(Finding{
				Code: "BudgetsOverlap", Object: identify(budgets[0]), Next: kubectlIn(pod.Namespace, "get", "poddisruptionbudgets"),
				Cause:    fmt.Sprintf("The PodDisruptionBudgets %s and %s cover the same pod, so it cannot be evicted.", budgets[0].Name, budgets[1].Name),
				Evidence: []string{about(pod, "it is on the cordoned node "+node.Name)},
			})...)
		} else {
			causes = append(causes, explainAll(q, budgets)...)
		}
	}
	return causes
}

// budget explains a budget that allows no eviction: by its own numbers, or by the pods that are not
// ready.
func (q *inquiry) budget(b *policyv1.PodDisruptionBudget) []*cause {
	s := b.Status
	if s.DisruptionsAllowed > 0 || s.ExpectedPods == 0 || s.ObservedGeneration < b.Generation {
		return nil
	}
	f := Finding{
		Code: "EvictionBlocked", Severity: Warning, Object: identify(b), Next: kubectl("edit", identify(b)),
		Evidence: []string{about(b, fmt.Sprintf("it needs %d healthy pods, and %d of %d are", s.DesiredHealthy, s.CurrentHealthy, s.ExpectedPods))},
	}
	if s.DesiredHealthy >= s.ExpectedPods {
		f.Cause = fmt.Sprintf("PodDisruptionBudget %s never allows an eviction, so a drain cannot finish.", b.Name)
		return q.certain(f)
	}
	pods, _ := list[*corev1.Pod](q, b.Namespace)
	causes := explainAll(q, filter(pods, func(p *corev1.Pod) bool { return !isReady(p) && !hasEnded(p) && covers(b, p) }))
	if len(causes) == 0 {
		return q.underWay("%s is waiting for pods to become ready.", identify(b))
	}
	f.Cause = fmt.Sprintf("PodDisruptionBudget %s allows no eviction while some of its pods are not ready.", b.Name)
	return append(causes, q.certain(f)...)
}

func covers(b *policyv1.PodDisruptionBudget, pod *corev1.Pod) bool {
	selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	return err == nil && selector.Matches(labels.Set(pod.Labels))
}

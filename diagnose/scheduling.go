package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	resourcehelper "k8s.io/component-helpers/resource"
	volumehelper "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/scheduler"
)

// maxDryRuns bounds the work for many pending pods. The others get the scheduler's own message.
const maxDryRuns = 200

// scheduling runs the scheduler's filters.
type scheduling struct {
	loaded bool
	nodes  []*corev1.Node
	dryRun func(*corev1.Pod) (scheduler.Rejections, error) // nil if the cluster could not be read
	runs   int
	// Pods of one controller that the scheduler rejects in the same words have the same cause.
	known map[schedulingKey][]*cause
}

type schedulingKey struct {
	owner   types.UID
	message string
}

// filterRule is what it means if a filter rejects all nodes that have passed the filters before it.
type filterRule struct{ plugin, code, cause string }

// volumePlugin is a filter that the dry run lacks, and that rejectByVolumes stands in for.
const volumePlugin = "VolumeBinding"

// filterRules begin with the filters by which a pod chooses its nodes, so that the cause is about
// the nodes that its author meant.
var filterRules = []filterRule{
	{"NodeAffinity", "NodeSelectorUnmatched", "No node matches the pod's node selector and node affinity."},
	{volumePlugin, "VolumeNodeConflict", "The pod's volumes are not available on any node that the pod may use."},
	{"NodeUnschedulable", "NodeCordoned", "Every node that the pod may use is cordoned."},
	{"TaintToleration", "TaintNotTolerated", "Every node that the pod may use has a taint that it does not tolerate."},
	{"NodePorts", "HostPortInUse", "The pod's host port is taken on every node that it may use."},
	{"NodeResourcesFit", "InsufficientResources", "No node that the pod may use has room for its requests."},
	{"PodTopologySpread", "TopologySpreadUnmet", "No node with room for the pod satisfies its topology spread constraints."},
	{"InterPodAffinity", "PodAffinityUnmet", "No node with room for the pod satisfies the rules of pod affinity and anti-affinity."},
	{"NodeDeclaredFeatures", "NodeFeatureMissing", "No node with room for the pod has the features that it needs."},
}

func (q *inquiry) unscheduled(pod *corev1.Pod) []*cause {
	c := condition.OfPod(pod, corev1.PodScheduled)
	switch {
	case !q.lasted(pod.CreationTimestamp, brief):
		return q.underWay("%s is waiting for a node. %s", identify(pod), c.Message)
	case len(pod.Spec.SchedulingGates) > 0:
		return q.certain(Finding{
			Code: "SchedulingGated", Severity: Warning, Object: q.workloadOf(pod), Next: kubectl("edit", identify(pod)),
			Cause: fmt.Sprintf("The pod is not scheduled until its scheduling gate %s is removed.", pod.Spec.SchedulingGates[0].Name),
		})
	}
	if causes := q.claimsOf(pod); causes != nil {
		return causes
	}
	switch {
	case strings.Contains(c.Message, "unbound immediate") && !q.lasted(pod.CreationTimestamp, patience): // the claim's rule is waiting too
		return q.underWay("%s is waiting for a volume.", identify(pod))
	case c.Status == corev1.ConditionFalse && pod.Status.NominatedNodeName == "":
		key := schedulingKey{pod.UID, c.Message}
		if ref := metav1.GetControllerOfNoCopy(pod); ref != nil && !slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return claimName(pod, &v) != "" }) {
			key.owner = ref.UID
		}
		if _, ok := q.scheduling.known[key]; !ok {
			set(&q.scheduling.known, key, q.unschedulable(pod, c))
		}
		return q.scheduling.known[key]
	case c.Status == "" && pod.Spec.SchedulerName != corev1.DefaultSchedulerName:
		return q.likely(Finding{
			Code: "SchedulerMissing", Object: q.workloadOf(pod), Next: edit(q.workloadOf(pod)),
			Cause:    fmt.Sprintf("No scheduler named %s seems to be running.", pod.Spec.SchedulerName),
			Evidence: []string{about(pod, "no scheduler has reported on it")},
		})
	case q.lasted(pod.CreationTimestamp, patience):
		return q.stalled(pod, "scheduler", "A pod is not scheduled")
	}
	return q.underWay("%s is waiting for a node.", identify(pod))
}

func (q *inquiry) unschedulable(pod *corev1.Pod, c corev1.PodCondition) []*cause {
	message, _, _ := strings.Cut(c.Message, " preemption: ")
	if q.rolloutMoves(q.controllerOf(pod)) {
		return q.underWay("%s is waiting for the place of an old pod.", identify(pod))
	}
	reported := Finding{
		Code: "Unschedulable", Object: q.workloadOf(pod), Cause: "The scheduler finds no node for the pod: " + sentence(message), Next: kubectl("describe", identify(pod)),
	}
	rejections := q.dryRun(pod)
	if len(rejections) == 0 {
		if !q.lasted(pod.CreationTimestamp, slow) { // it may be waiting for a pod that is terminating
			return q.underWay("%s is waiting for a node: %s", identify(pod), message)
		}
		return q.certain(reported)
	}
	q.rejectByVolumes(pod, rejections)
	if causes := q.outOfService(rejections); causes != nil {
		return causes
	}
	candidates := q.scheduling.nodes
	for _, rule := range filterRules {
		passed := filter(candidates, func(n *corev1.Node) bool { return rejections[n.Name][rule.plugin] == nil })
		if len(passed) == 0 {
			return q.rejected(pod, rule, candidates, rejections, message)
		}
		candidates = passed
	}
	// The filters find a node. So the scheduler has more of them, or room is about to be free.
	if !q.lasted(pod.CreationTimestamp, 2*slow) && !containsAny(strings.ToLower(message), "volume", "storage", "claim", "device") ||
		!q.lasted(pod.CreationTimestamp, slow/2) {
		return q.underWay("%s is waiting for a node: %s", identify(pod), message)
	}
	if causes := q.terminatingOn(candidates[0]); causes != nil {
		return causes
	}
	return q.certain(reported)
}

// dryRun returns the verdicts of the scheduler's filters, or nil. Terminating pods do not count,
// because a rollout often waits for them.
func (q *inquiry) dryRun(pod *corev1.Pod) scheduler.Rejections {
	s := &q.scheduling
	if !s.loaded {
		s.loaded = true
		var ok bool
		if s.nodes, ok = list[*corev1.Node](q, ""); ok {
			pods, podsOK := list[*corev1.Pod](q, "")
			namespaces, namespacesOK := list[*corev1.Namespace](q, "")
			if podsOK && namespacesOK {
				s.dryRun = scheduler.DryRun(s.nodes, filter(pods, func(p *corev1.Pod) bool { return p.DeletionTimestamp == nil && p.UID != pod.UID }), namespaces)
			}
		}
	}
	if s.runs++; s.dryRun == nil || s.runs > maxDryRuns {
		return nil
	}
	rejections, _ := s.dryRun(pod) // the scheduler's message stands in for an invalid pod
	return rejections
}

// rejectByVolumes adds the nodes that cannot reach one of the pod's bound volumes.
func (q *inquiry) rejectByVolumes(pod *corev1.Pod, rejections scheduler.Rejections) {
	for i := range pod.Spec.Volumes {
		claim, _ := get[*corev1.PersistentVolumeClaim](q, pod.Namespace, claimName(pod, &pod.Spec.Volumes[i]))
		if claim == nil {
			continue
		}
		volume, _ := get[*corev1.PersistentVolume](q, "", claim.Spec.VolumeName)
		for _, node := range q.scheduling.nodes {
			if volume != nil && volumehelper.CheckNodeAffinity(volume, node.Labels) != nil {
				rejections[node.Name][volumePlugin] = []string{"node(s) didn't match PersistentVolume's node affinity"}
			}
		}
	}
}

// outOfService returns the faults of the nodes on which the pod would fit if they were in service.
func (q *inquiry) outOfService(rejections scheduler.Rejections) (causes []*cause) {
	for _, node := range q.scheduling.nodes {
		plugins := maps.Clone(rejections[node.Name])
		if len(plugins) == 0 {
			return nil
		}
		delete(plugins, "NodeUnschedulable")
		if !slices.ContainsFunc(blockingTaints(node), func(t corev1.Taint) bool { return !strings.HasPrefix(t.Key, "node.kubernetes.io/") }) {
			delete(plugins, "TaintToleration")
		}
		if len(plugins) > 0 {
			continue
		}
		faults := slices.Concat(q.nodeDown(node), q.nodePressure(node))
		if len(faults) == 0 && node.Spec.Unschedulable {
			faults = q.cordoned(node, Error)
		}
		causes = append(causes, faults...)
	}
	return causes
}

func blockingTaints(node *corev1.Node) []corev1.Taint {
	return filter(node.Spec.Taints, func(t corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule })
}

// rejected reports the filter that rejects the last candidates. It is certain if the scheduler has
// given one of the same reasons: its profile may differ from the default one.
func (q *inquiry) rejected(pod *corev1.Pod, rule filterRule, nodes []*corev1.Node, rejections scheduler.Rejections, message string) []*cause {
	f := Finding{Code: rule.code, Object: q.workloadOf(pod), Cause: rule.cause, Next: edit(q.workloadOf(pod))}
	byReason := map[string][]string{}
	for _, node := range nodes {
		for _, reason := range rejections[node.Name][rule.plugin] {
			byReason[reason] = append(byReason[reason], node.Name)
			f.Certain = f.Certain || strings.Contains(message, reason)
		}
	}
	switch rule.plugin {
	case "NodeAffinity":
		if len(pod.Spec.NodeSelector) > 0 {
			f.Evidence = []string{about(pod, "its node selector is "+labels.Set(pod.Spec.NodeSelector).String())}
		}
		f.Next = kubectlIn("", "get", "nodes", "--show-labels")
	case "TaintToleration":
		for _, node := range nodes[:min(len(nodes), 3)] {
			for _, taint := range blockingTaints(node) {
				f.Evidence = append(f.Evidence, about(node, "it has the taint "+taint.ToString()))
			}
		}
	case "NodeResourcesFit":
		f.Evidence = shortages(pod, nodes, byReason)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		f.Evidence = append(f.Evidence, some(byReason[reason])+": "+reason)
	}
	if !f.Certain || len(nodes) < len(rejections) {
		f.Evidence = append(f.Evidence, "scheduler: "+message)
	}
	return q.likely(f)
}

// shortages compares the requests that do not fit with the largest node.
func shortages(pod *corev1.Pod, nodes []*corev1.Node, byReason map[string][]string) (lines []string) {
	requests := resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		if byReason["Insufficient "+string(name)] == nil {
			continue
		}
		largest := slices.MaxFunc(nodes, func(a, b *corev1.Node) int {
			return cmp.Compare(a.Status.Allocatable.Name(name, "").AsApproximateFloat64(), b.Status.Allocatable.Name(name, "").AsApproximateFloat64())
		})
		lines = append(lines, about(pod, fmt.Sprintf("it requests %s %s, and the largest node has %s for all its pods",
			requests.Name(name, ""), name, largest.Status.Allocatable.Name(name, ""))))
	}
	return lines
}

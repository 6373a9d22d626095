package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// candidate is a node on which a pod would fit without the victims.
type candidate struct {
	node       string
	victims    []*framework.Pod // the most important first; never empty
	violations int              // victims that exceed a disruption budget
}

// preempt decides what a pod that fits nowhere does about pods of lower priority, and adds the
// outcome to problem. It returns the pod's nomination from now on, and the pods to delete. The
// choices are those of Kubernetes' DefaultPreemption plugin.
func (c *cycle) preempt(pod *framework.Pod, cluster snapshot, problem *unfit, budgets *budgets) (nomination, []*framework.Pod) {
	current := cluster.nominations.of(pod.UID)
	if c.Preemption == nil || problem.nodes == 0 {
		return current, nil
	}
	if ptr.Deref(pod.Spec.PreemptionPolicy, "") == corev1.PreemptNever {
		problem.preemption = "not eligible due to preemptionPolicy=Never."
		return current, nil
	}
	resolvable := slices.DeleteFunc(slices.Clone(problem.rejections), rejection.unresolvable)
	for _, r := range resolvable {
		if r.node.Name == current.node && awaitsVictims(pod, current, r.node) {
			problem.preemption = "not eligible due to a terminating pod on the nominated node."
			problem.wakes |= framework.PodGone
			return current, nil
		}
	}

	candidates := c.findCandidates(resolvable, problem, budgets)
	if len(candidates) == 0 {
		return nomination{}, nil
	}
	best := slices.MinFunc(candidates, compareCandidates)
	problem.preemption = fmt.Sprintf("found a potential placement for pod on node %s, preempting %d victims", best.node, len(best.victims))
	problem.wakes |= framework.PodGone
	victims := slices.DeleteFunc(best.victims, func(victim *framework.Pod) bool { return victim.DeletionTimestamp != nil })
	next := nomination{pod: pod, node: best.node}
	for _, victim := range victims {
		next.victims = append(next.victims, victim.UID)
	}
	return next, victims
}

// unresolvable reports whether the node would be rejected for the same reason with no pods on it.
func (r rejection) unresolvable() bool {
	return slices.ContainsFunc(r.by.reasons(r.node.Trial(nil)), func(reason string) bool { return slices.Contains(r.reasons, reason) })
}

// awaitsVictims reports whether preempted pods are still on the nominated node. To preempt again
// meanwhile would delete more pods than necessary.
func awaitsVictims(pod *framework.Pod, n nomination, node *framework.Node) bool {
	return slices.ContainsFunc(node.Pods, func(other *framework.Pod) bool {
		if slices.Contains(n.victims, other.UID) {
			return true
		}
		if other.DeletionTimestamp == nil || priority(other) >= priority(pod) {
			return false
		}
		c := condition.OfPod(other.Pod, corev1.DisruptionTarget)
		return c.Status == corev1.ConditionTrue && c.Reason == corev1.PodReasonPreemptionByScheduler
	})
}

// findCandidates searches from a random node on, until it has enough candidates of which one
// violates no budget. If there is none at all, it records the reasons in problem.
func (c *cycle) findCandidates(resolvable []rejection, problem *unfit, budgets *budgets) (found []candidate) {
	reasons := reasonCounts{}
	if hopeless := problem.nodes - len(resolvable); hopeless > 0 {
		reasons["Preemption is not helpful for scheduling"] = hopeless
	}
	wanted := max(c.Preemption.Candidates, len(resolvable)*c.Preemption.CandidatePercentage/100)
	offset, withinBudget := c.random.IntN(max(1, len(resolvable))), false
	for i := 0; i < len(resolvable) && (len(found) < wanted || !withinBudget); i++ {
		node := resolvable[(offset+i)%len(resolvable)].node
		var kept, lower []*framework.Pod
		for _, other := range node.Pods {
			if priority(other) < priority(problem.filters.pod) {
				lower = append(lower, other)
			} else {
				kept = append(kept, other)
			}
		}
		if len(lower) == 0 {
			reasons.add("No preemption victims found for incoming pod")
			continue
		}
		trial := node.Trial(kept)
		if r := problem.filters.check(trial); r.by != nil {
			reasons.add(r.reasons...)
			problem.wakes |= r.by.plugin.Wakes
			continue
		}
		if next := selectVictims(problem.filters, trial, lower, budgets); len(next.victims) > 0 {
			found = append(found, next)
			withinBudget = withinBudget || next.violations == 0
		}
	}
	if len(found) == 0 {
		problem.preemption = reasons.summary(problem.nodes)
	}
	return found
}

// selectVictims puts as many of the removed pods back on trial as the new pod leaves room for. Those
// whose deletion would violate a budget are tried first, and within each group the most important.
func selectVictims(f filters, trial *framework.Node, removed []*framework.Pod, budgets *budgets) candidate {
	slices.SortStableFunc(removed, byImportance)
	violating, others := budgets.split(removed)
	result := candidate{node: trial.Name}
	for i, pod := range slices.Concat(violating, others) {
		trial.Add(pod)
		if f.check(trial).by == nil {
			continue
		}
		trial.Remove(pod.UID)
		result.victims = append(result.victims, pod)
		if i < len(violating) {
			result.violations++
		}
	}
	slices.SortStableFunc(result.victims, byImportance)
	return result
}

// byImportance orders pods by descending priority, and then those first that have run longest.
func byImportance(a, b *framework.Pod) int {
	return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(startTime(a), startTime(b)))
}

// startTime returns a Unix time. A pod that has not started is younger than all that have.
func startTime(pod *framework.Pod) int64 {
	if pod.Status.StartTime == nil {
		return math.MaxInt64
	}
	return pod.Status.StartTime.Unix()
}

// compareCandidates orders the least harmful candidate first.
func compareCandidates(a, b candidate) int {
	return cmp.Or(
		cmp.Compare(a.violations, b.violations),
		cmp.Compare(priority(a.victims[0]), priority(b.victims[0])),
		cmp.Compare(a.prioritySum(), b.prioritySum()),
		cmp.Compare(len(a.victims), len(b.victims)),
		cmp.Compare(startTime(b.victims[0]), startTime(a.victims[0])),
	)
}

// prioritySum shifts all priorities to be positive, so that a further victim never lowers the sum.
func (c candidate) prioritySum() (sum int64) {
	for _, victim := range c.victims {
		sum += int64(priority(victim)) - math.MinInt32
	}
	return sum
}

// budgets are the PodDisruptionBudgets as one preemption attempt sees them.
type budgets struct {
	list   func(namespace string) []*policyv1.PodDisruptionBudget
	parsed map[string][]budget // by namespace, filled on demand
}

type budget struct {
	*policyv1.PodDisruptionBudget
	selector labels.Selector
}

func newBudgets(list func(namespace string) []*policyv1.PodDisruptionBudget) *budgets {
	return &budgets{list: list, parsed: map[string][]budget{}}
}

func (b *budgets) in(namespace string) []budget {
	parsed, ok := b.parsed[namespace]
	if !ok {
		for _, pdb := range b.list(namespace) {
			// As in Kubernetes, a budget with an empty selector has no effect on preemption.
			if selector, err := metav1.LabelSelectorAsSelector(pdb.Spec.Selector); err == nil && !selector.Empty() {
				parsed = append(parsed, budget{pdb, selector})
			}
		}
		b.parsed[namespace] = parsed
	}
	return parsed
}

// split separates the pods that would exceed a budget if all were deleted in this order.
func (b *budgets) split(pods []*framework.Pod) (violating, others []*framework.Pod) {
	used := map[types.UID]int32{}
	for _, pod := range pods {
		exceeds := false
		for _, budget := range b.in(pod.Namespace) {
			// The status has already counted a pod that is being evicted.
			if _, counted := budget.Status.DisruptedPods[pod.Name]; !counted && budget.selector.Matches(labels.Set(pod.Labels)) {
				used[budget.UID]++
				exceeds = exceeds || used[budget.UID] > budget.Status.DisruptionsAllowed
			}
		}
		if exceeds {
			violating = append(violating, pod)
		} else {
			others = append(others, pod)
		}
	}
	return violating, others
}

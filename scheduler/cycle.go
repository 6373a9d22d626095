package scheduler

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/profile"
)

// cycle is the scheduling cycle of one profile: it filters and scores nodes. It is pure except for
// the random source that breaks ties.
type cycle struct {
	profile.Profile
	random *rand.Rand
	start  int // where the last search ended and the next begins, so that all nodes get a turn
}

// unfit explains why a pod is unschedulable.
type unfit struct {
	nodes      int
	reasons    reasonCounts
	preFilter  error           // replaces reasons if a plugin rejected the pod on all nodes at once
	preemption string          // what preemption did, or why it did not help
	wakes      framework.Event // the cluster events that may make it schedulable

	filters    filters
	rejections []rejection // of the nodes that were filtered one by one
}

// rejection is the verdict of the first plugin that rejected a node.
type rejection struct {
	node    *framework.Node
	by      *filter
	reasons []string
}

// Error uses the wording of Kubernetes, which tools match.
func (u *unfit) Error() string {
	if u.nodes == 0 {
		return "no nodes available to schedule pods"
	}
	message := u.reasons.summary(u.nodes)
	if u.preFilter != nil {
		message = fmt.Sprintf("0/%d nodes are available: %v.", u.nodes, u.preFilter)
	}
	if u.preemption != "" {
		message += " preemption: " + u.preemption
	}
	return message
}

// reasonCounts holds the number of nodes by the reason for their rejection.
type reasonCounts map[string]int

func (r reasonCounts) add(reasons ...string) {
	for _, reason := range reasons {
		r[reason]++
	}
}

func (r reasonCounts) summary(nodes int) string {
	counted := make([]string, 0, len(r))
	for reason, n := range r {
		counted = append(counted, fmt.Sprintf("%d %s", n, reason))
	}
	slices.Sort(counted)
	return fmt.Sprintf("0/%d nodes are available: %s.", nodes, strings.Join(counted, ", "))
}

// place returns the best node for pod, or why there is none.
func (c *cycle) place(pod *framework.Pod, cluster snapshot) (*framework.Node, *unfit) {
	feasible, problem := c.filter(pod, cluster)
	if problem != nil {
		return nil, problem
	}
	if len(feasible) == 1 {
		return feasible[0], nil
	}
	totals := make([]int64, len(feasible))
	for _, p := range c.Plugins {
		if p.Score == nil {
			continue
		}
		for i, score := range p.Score(pod, cluster.Snapshot, feasible) {
			totals[i] += score * p.Weight
		}
	}
	best := slices.Max(totals)
	var winners []*framework.Node
	for i, total := range totals {
		if total == best {
			winners = append(winners, feasible[i])
		}
	}
	return winners[c.random.IntN(len(winners))], nil
}

// filter returns feasible nodes for pod: all of them in a small cluster, and a sample in a large
// one. If the pod fits on its nominated node, that is the only one.
func (c *cycle) filter(pod *framework.Pod, cluster snapshot) ([]*framework.Node, *unfit) {
	problem := &unfit{nodes: len(cluster.Nodes), reasons: reasonCounts{}, wakes: framework.NodeAdded}
	nodes := c.preFilter(pod, cluster, problem)
	if len(nodes) == 0 {
		return nil, problem
	}
	problem.filters = newFilters(c.Plugins, pod, cluster)
	if node := cluster.Node(cluster.nominations.of(pod.UID).node); node != nil {
		if problem.filters.check(node).by == nil {
			return []*framework.Node{node}, nil
		}
	}

	wanted := nodesToScore(len(nodes), c.NodesToScore)
	feasible := make([]*framework.Node, 0, min(wanted, len(nodes)))
	tried := 0
	for ; tried < len(nodes) && len(feasible) < wanted; tried++ {
		if verdict := problem.filters.check(nodes[(c.start+tried)%len(nodes)]); verdict.by == nil {
			feasible = append(feasible, verdict.node)
		} else if fault, ok := strings.CutPrefix(verdict.reasons[0], framework.FilterError); ok {
			problem.preFilter, problem.rejections = errors.New(fault), nil
			problem.wakes |= verdict.by.plugin.Wakes
			return nil, problem
		} else if len(feasible) == 0 {
			problem.rejections = append(problem.rejections, verdict)
		}
	}
	if len(feasible) == 0 {
		for _, r := range problem.rejections {
			problem.reasons.add(r.reasons...)
			problem.wakes |= r.by.plugin.Wakes
		}
		return nil, problem
	}
	c.start = (c.start + tried) % len(cluster.Nodes)
	return feasible, nil
}

// preFilter returns the nodes that have to be filtered, and records in problem why others do not.
func (c *cycle) preFilter(pod *framework.Pod, cluster snapshot, problem *unfit) []*framework.Node {
	var allowed sets.Set[string]
	var narrowing []string
	for _, p := range c.Plugins {
		if p.PreFilter == nil {
			continue
		}
		names, err := p.PreFilter(pod, cluster.Snapshot)
		switch {
		case err != nil:
			problem.preFilter = err
			problem.wakes |= p.Wakes
			return nil
		case names == nil:
			continue
		case allowed == nil:
			allowed = sets.New(names...)
		default:
			allowed = allowed.Intersection(sets.New(names...))
		}
		narrowing = append(narrowing, p.Name)
		problem.wakes |= p.Wakes
	}
	if allowed == nil {
		return cluster.Nodes
	}
	var nodes []*framework.Node
	for _, name := range sets.List(allowed) {
		if node := cluster.Node(name); node != nil {
			nodes = append(nodes, node)
		}
	}
	if excluded := len(cluster.Nodes) - len(nodes); excluded > 0 {
		problem.reasons[fmt.Sprintf("node(s) didn't satisfy plugin(s) %v", narrowing)] = excluded
	}
	return nodes
}

// nodesToScore returns how many feasible nodes are scored: a percentage of all, but at least 100.
// The default percentage shrinks from 50 to 5 as the cluster grows.
func nodesToScore(nodes, percentage int) int {
	if percentage == 0 {
		percentage = max(5, 50-nodes/125)
	}
	return max(100, nodes*percentage/100)
}

package scheduler

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// cycle is the scheduling cycle: it filters and scores nodes. It is pure except for the random
// source that breaks ties.
type cycle struct {
	plugins []framework.Plugin
	random  *rand.Rand
	start   int // where the last search ended and the next begins, so that all nodes get a turn
}

// unfit explains why a pod is unschedulable.
type unfit struct {
	nodes   int
	reasons map[string]int  // number of nodes by reason
	wakes   framework.Event // the cluster events that may make it schedulable
}

// Error uses the wording of Kubernetes, which tools match.
func (u *unfit) Error() string {
	if u.nodes == 0 {
		return "no nodes available to schedule pods"
	}
	counted := make([]string, 0, len(u.reasons))
	for reason, n := range maps.All(u.reasons) {
		counted = append(counted, fmt.Sprintf("%d %s", n, reason))
	}
	slices.Sort(counted)
	return fmt.Sprintf("0/%d nodes are available: %s.", u.nodes, strings.Join(counted, ", "))
}

// place returns the best node for pod, or why there is none.
func (c *cycle) place(pod *framework.Pod, cluster *framework.Snapshot) (*framework.Node, *unfit) {
	fitting, problem := c.filter(pod, cluster)
	if problem != nil {
		return nil, problem
	}
	if len(fitting) == 1 {
		return fitting[0], nil
	}
	totals := make([]int64, len(fitting))
	for _, p := range c.plugins {
		if p.Score == nil {
			continue
		}
		for i, score := range p.Score(pod, cluster, fitting) {
			totals[i] += score * p.Weight
		}
	}
	best := slices.Max(totals)
	var winners []*framework.Node
	for i, total := range totals {
		if total == best {
			winners = append(winners, fitting[i])
		}
	}
	return winners[c.random.IntN(len(winners))], nil
}

// filter returns feasible nodes for pod: all of them in a small cluster, and a sample in a large
// one.
func (c *cycle) filter(pod *framework.Pod, cluster *framework.Snapshot) ([]*framework.Node, *unfit) {
	type check struct {
		reasons func(*framework.Node) []string
		wakes   framework.Event
	}
	var checks []check
	for _, p := range c.plugins {
		if p.Filter == nil {
			continue
		}
		if reasons := p.Filter(pod, cluster); reasons != nil {
			checks = append(checks, check{reasons, p.Wakes})
		}
	}

	count, wanted := len(cluster.Nodes), enough(len(cluster.Nodes))
	problem := &unfit{nodes: count, reasons: map[string]int{}, wakes: framework.NodeAdded}
	var fitting []*framework.Node
	tried := 0
nodes:
	for ; tried < count && len(fitting) < wanted; tried++ {
		node := cluster.Nodes[(c.start+tried)%count]
		for _, check := range checks {
			if reasons := check.reasons(node); len(reasons) > 0 {
				for _, reason := range reasons {
					problem.reasons[reason]++
				}
				problem.wakes |= check.wakes
				continue nodes
			}
		}
		fitting = append(fitting, node)
	}
	if len(fitting) == 0 {
		return nil, problem
	}
	c.start = (c.start + tried) % count
	return fitting, nil
}

// enough returns how many feasible nodes are scored (percentageOfNodesToScore in Kubernetes): all
// up to 100 nodes, and then a share that shrinks from 50 % to 5 %.
func enough(nodes int) int {
	const small = 100
	if nodes <= small {
		return nodes
	}
	return max(small, nodes*max(5, 50-nodes/125)/100)
}

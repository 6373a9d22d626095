package plugins

import (
	"fmt"
	"math"
	"unique"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/memo"
)

// domains numbers the topology domains of a spread constraint that have an eligible node.
type domains struct {
	number map[string]int32 // by the value of the topology key
	ofNode []int32          // by position in the snapshot; -1 for a node that does not count
}

func (s *spread) domainsOf(c *constraint, cluster *framework.Snapshot) domains {
	return memo.OfNodes(cluster.Memo, s.eligibilityKey(c), func() domains {
		d := domains{number: map[string]int32{}, ofNode: make([]int32, len(cluster.Nodes))}
		for i, node := range cluster.Nodes {
			value, labelled := node.Labels[c.TopologyKey]
			if d.ofNode[i] = -1; !labelled || !s.eligible(c, node) {
				continue
			}
			if _, known := d.number[value]; !known {
				d.number[value] = int32(len(d.number))
			}
			d.ofNode[i] = d.number[value]
		}
		return d
	})
}

// eligibilityKey is equal for constraints that have the same topology key and eligible nodes.
func (s *spread) eligibilityKey(c *constraint) string {
	key := fmt.Append(nil, "domains ", c.TopologyKey)
	for i := 0; i < len(s.constraints) && !s.optionalKeys; i++ {
		key = fmt.Append(key, " needs ", s.constraints[i].TopologyKey)
	}
	if ptr.Deref(c.NodeAffinityPolicy, corev1.NodeInclusionPolicyHonor) == corev1.NodeInclusionPolicyHonor {
		key = fmt.Appendf(key, " selects %q", s.pod.Spec.NodeSelector)
		if required := nodeAffinityOf(s.pod).RequiredDuringSchedulingIgnoredDuringExecution; required != nil {
			key = fmt.Appendf(key, " and %q", required.NodeSelectorTerms)
		}
	}
	if ptr.Deref(c.NodeTaintsPolicy, corev1.NodeInclusionPolicyIgnore) != corev1.NodeInclusionPolicyIgnore {
		key = append(key, " tolerates"...)
		for _, t := range s.pod.Spec.Tolerations {
			key = fmt.Appendf(key, " %q", []string{t.Key, string(t.Operator), t.Value, string(t.Effect)})
		}
	}
	return string(key)
}

// domainCounts holds the matching pods of each eligible domain.
type domainCounts struct {
	domains
	pods           []int32 // by the domain's number
	lowest, second int32   // the two smallest counts
}

func (s *spread) countDomains(c *constraint, cluster *framework.Snapshot) domainCounts {
	d := domainCounts{domains: s.domainsOf(c, cluster), lowest: math.MaxInt32, second: math.MaxInt32}
	d.pods = make([]int32, len(d.number))
	if len(d.pods) == 0 {
		return d
	}
	for i, n := range s.matchingByNode(c, cluster) {
		if domain := d.ofNode[i]; domain >= 0 {
			d.pods[domain] += n
		}
	}
	for _, n := range d.pods {
		d.lowest, d.second = min(d.lowest, n), min(d.second, max(d.lowest, n))
	}
	return d
}

// matchingByNode returns the result of matching for each node of the snapshot.
func (s *spread) matchingByNode(c *constraint, cluster *framework.Snapshot) []int32 {
	key := "matching " + s.pod.Namespace + " " + c.selectorText
	return memo.PerNode(cluster.Memo, key, len(cluster.Nodes), func(i int) int32 { return s.matching(c, cluster.Nodes[i]) })
}

// positionsOf returns the positions of nodes in the snapshot.
func positionsOf(nodes []*framework.Node, cluster *framework.Snapshot) []int {
	byName := memo.OfNodes(cluster.Memo, "positions", func() map[string]int {
		byName := make(map[string]int, len(cluster.Nodes))
		for i, node := range cluster.Nodes {
			byName[node.Name] = i
		}
		return byName
	})
	positions := make([]int, len(nodes))
	for i, node := range nodes {
		positions[i] = byName[node.Name]
	}
	return positions
}

type labelValue struct {
	text    string
	present bool
}

// valuesOf returns a label of each node of the snapshot. In a large cluster, every lookup in a node's
// own labels misses the CPU's cache.
func valuesOf(key string, cluster *framework.Snapshot) []labelValue {
	return memo.OfNodes(cluster.Memo, "values "+key, func() []labelValue {
		values := make([]labelValue, len(cluster.Nodes))
		for i, node := range cluster.Nodes {
			text, present := node.Labels[key]
			values[i] = labelValue{unique.Make(text).Value(), present}
		}
		return values
	})
}

// in returns the count of the domain with this value of the topology key.
func (d *domainCounts) in(value string) int32 {
	if domain, ok := d.number[value]; ok {
		return d.pods[domain]
	}
	return 0
}

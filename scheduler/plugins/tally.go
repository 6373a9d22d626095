package plugins

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/memo"
)

// domain is a topology domain: the nodes that have one value of a label.
type domain struct{ key, value string }

// share is what the pods of one node add to one of its domains.
type share struct {
	domain
	n int64
}

// measure gives each pod of the cluster an amount by topology key.
type measure struct {
	// memoKey is equal for measures that give the same amounts. If it is empty, nothing is reused.
	memoKey string
	// of calls add for each amount of a pod. It is nil if no pod has any.
	of func(pod *framework.Pod, add func(topologyKey string, n int64))
	// only is optional, and false for nodes on which no pod has an amount.
	only func(*framework.Node) bool
}

// shares sums the amounts of a node's pods. It leaves out the keys that the node has no label for.
func (m measure) shares(node *framework.Node) []share {
	if m.of == nil || m.only != nil && !m.only(node) {
		return nil
	}
	var list []share
	add := func(key string, n int64) {
		if i := slices.IndexFunc(list, func(s share) bool { return s.key == key }); i >= 0 {
			list[i].n += n
		} else if value, ok := node.Labels[key]; ok {
			list = append(list, share{domain{key, value}, n})
		}
	}
	for _, pod := range node.Pods {
		m.of(pod, add)
	}
	return list
}

// addTo adds the amounts of all pods of the cluster to t.
func (m measure) addTo(t *tally, cluster *framework.Snapshot) {
	if m.of == nil {
		return
	}
	byNode := memo.PerNode(cluster.Memo, m.memoKey, len(cluster.Nodes), func(i int) []share { return m.shares(cluster.Nodes[i]) })
	if t.byDomain == nil { // Growing the map would cost more than filling it.
		hosts := 0
		for _, shares := range byNode {
			if len(shares) > 0 && shares[0].key == corev1.LabelHostname {
				hosts++
			}
		}
		t.byDomain = make(map[domain]int64, hosts)
	}
	for _, shares := range byNode {
		t.add(shares, 1)
	}
}

// change returns by how much a trial node differs from its base.
func (m measure) change(node *framework.Node) (t tally) {
	if node.Base != nil {
		t.add(m.shares(node), 1)
		t.add(m.shares(node.Base), -1)
	}
	return t
}

// tally holds a number for each domain. The zero value is empty.
type tally struct {
	byDomain map[domain]int64
	keys     []string
	total    int64
}

func (t *tally) add(shares []share, sign int64) {
	for _, s := range shares {
		if t.byDomain == nil {
			t.byDomain = map[domain]int64{}
		}
		if !slices.Contains(t.keys, s.key) {
			t.keys = append(t.keys, s.key)
		}
		t.byDomain[s.domain] += sign * s.n
		t.total += sign * s.n
	}
}

// at returns the number of the domain that node has for key, or 0 if it has none.
func (t tally) at(node *framework.Node, key string) int64 {
	if value, ok := node.Labels[key]; ok {
		return t.byDomain[domain{key, value}]
	}
	return 0
}

// sum returns the sum over all domains of node.
func (t tally) sum(node *framework.Node) (sum int64) {
	for _, key := range t.keys {
		sum += t.at(node, key)
	}
	return sum
}

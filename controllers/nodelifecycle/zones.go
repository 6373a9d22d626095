package nodelifecycle

import (
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/node/topology"
)

// A node with this label does not count toward the health of its zone.
const labelExcludeDisruption = "node.kubernetes.io/exclude-disruption"

// zones counts the ready and unready nodes of each zone, and limits by these counts how fast nodes
// get NoExecute taints. It is not safe for concurrent use.
type zones struct {
	nodes map[string]nodeHealth
	zones map[string]*zone
	total census

	disrupted bool      // no node was ready at the last call of evaluate
	recovered time.Time // when the last full disruption ended
}

type nodeHealth struct {
	zone  string
	ready bool
}

type census struct{ ready, unready int }

type zone struct {
	census
	limiter *rate.Limiter
}

func newZones() *zones { return &zones{nodes: map[string]nodeHealth{}, zones: map[string]*zone{}} }

func (z *zones) zone(key string) *zone {
	if z.zones[key] == nil {
		z.zones[key] = &zone{limiter: rate.NewLimiter(normalRate, 1)}
	}
	return z.zones[key]
}

// set records the readiness of a node.
func (z *zones) set(node *corev1.Node, ready bool) {
	z.remove(node.Name)
	if _, excluded := node.Labels[labelExcludeDisruption]; !excluded {
		z.nodes[node.Name] = nodeHealth{topology.GetZoneKey(node), ready}
		z.count(z.nodes[node.Name], 1)
	}
}

func (z *zones) remove(node string) {
	if health, ok := z.nodes[node]; ok {
		z.count(health, -1)
		delete(z.nodes, node)
	}
}

func (z *zones) count(health nodeHealth, delta int) {
	for _, c := range []*census{&z.total, &z.zone(health.zone).census} {
		if health.ready {
			c.ready += delta
		} else {
			c.unready += delta
		}
	}
}

// evaluate updates disrupted and reports whether it changed.
func (z *zones) evaluate(now time.Time) (changed bool) {
	was := z.disrupted
	z.disrupted = z.total.ready == 0 && z.total.unready > 0
	if was && !z.disrupted {
		z.recovered = now
	}
	return was != z.disrupted
}

// allow reports whether node may get a NoExecute taint now, and if so charges its zone's rate
// limit. After a full disruption, all nodes first get the grace period to reconnect.
func (z *zones) allow(node *corev1.Node, now time.Time, grace time.Duration) bool {
	if z.disrupted || now.Before(z.recovered.Add(grace)) {
		return false
	}
	zone := z.zone(topology.GetZoneKey(node))
	limit := evictionRate(zone.census)
	zone.limiter.SetLimitAt(now, limit)
	return limit > 0 && zone.limiter.AllowN(now, 1)
}

// The rates are Kubernetes' defaults, in nodes per second. The more nodes of a zone seem to have
// failed, the likelier it is that the network has.
const (
	normalRate = rate.Limit(0.1)
	slowRate   = rate.Limit(0.01)
	largeZone  = 50
)

func evictionRate(c census) rate.Limit {
	all := c.ready + c.unready
	switch {
	case c.ready == 0 || c.unready <= 2 || 100*c.unready < 55*all:
		return normalRate // also if the whole zone failed: the other zones can take its pods
	case all <= largeZone:
		return 0
	}
	return slowRate
}

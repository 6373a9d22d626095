package cluster

import (
	"strings"
	"testing"
	"time"
)

// The first node to fail is tainted while the others still look healthy. Once all have failed, its
// pods have nowhere to go and must stay.
func TestFullPartitionEvictsNothing(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		cutOne, cutTwo := c.node("one", "4"), c.node("two", "4")
		c.node("beside-masters", "4")
		c.patch(nodesPath+"/beside-masters", `{"metadata":{"labels":{"node.kubernetes.io/exclude-disruption":""}}}`)
		c.create(podsPath, barePod("a", "one", ""))
		c.create(podsPath, barePod("b", "two", ""))
		cutOne()
		time.Sleep(15 * time.Second)
		cutTwo()
		time.Sleep(7 * time.Minute)
		if c.uid(podsPath+"/a") == "" || c.uid(podsPath+"/b") == "" {
			t.Fatal("a pod was evicted while all nodes were unreachable")
		}
		c.kubelet("two")
		time.Sleep(30 * time.Second)
		if taints := c.field(nodesPath+"/one", "spec.taints"); strings.Contains(taints, "NoExecute") {
			t.Errorf("node one had no time to reconnect: %s", taints)
		}
		time.Sleep(6 * time.Minute)
		if c.uid(podsPath+"/a") != "" || c.uid(podsPath+"/b") == "" {
			t.Error("after the partition, only the pod of the node that stays away must be evicted")
		}
	})
}

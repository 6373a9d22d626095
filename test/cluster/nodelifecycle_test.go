package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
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

// reportReady sets a node's Ready condition as its kubelet would.
func (c *cluster) reportReady(node string, status corev1.ConditionStatus) {
	c.t.Helper()
	c.patch(nodesPath+"/"+node+"/status", fmt.Sprintf(
		`{"status":{"conditions":[{"type":"Ready","status":%q,"lastHeartbeatTime":%[2]q,"lastTransitionTime":%[2]q}]}}`,
		status, time.Now().Format(time.RFC3339)))
}

func TestFlappingNodeIsEvicted(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("stays", "4")
		c.node("flaps", "4")()
		c.create(podsPath, barePod("a", "flaps", ""))
		for range 6 { // not ready for 40 s, then unreachable for 20 s
			c.reportReady("flaps", corev1.ConditionFalse)
			time.Sleep(time.Minute)
		}
		if c.uid(podsPath+"/a") != "" {
			t.Error("the pod was not evicted")
		}
	})
}

// A kubelet whose runtime is dead reports the node, but cannot report its pods.
func TestPodsOfNotReadyNodeBecomeUnready(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		stop := c.node("one", "4")
		c.create(deploymentsPath, workload("web", "", ""))
		c.rolledOut("web")
		stop()
		c.reportReady("one", corev1.ConditionFalse)
		time.Sleep(time.Second)
		if isReady(&c.pods("web")[0]) {
			t.Error("the pod is still ready")
		}
	})
}

package cluster

import (
	"testing"
	"time"
)

const (
	maintenanceTaint    = `{"spec":{"taints":[{"key":"maintenance","effect":"NoExecute"}]}}`
	tolerateMaintenance = "tolerations: [{key: maintenance, operator: Exists, effect: NoExecute, tolerationSeconds: 60}],"
)

// A toleration counts from the latest of the taint, the pod's binding and the election.
func TestTolerationStart(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.patch(nodesPath+"/one", maintenanceTaint)
		evictedInAMinute := func(pod string) {
			t.Helper()
			time.Sleep(55 * time.Second)
			if c.uid(podsPath+"/"+pod) == "" {
				t.Errorf("pod %s was evicted early", pod)
			}
			time.Sleep(10 * time.Second)
			if c.uid(podsPath+"/"+pod) != "" {
				t.Errorf("pod %s was not evicted", pod)
			}
		}
		time.Sleep(2 * time.Minute)
		c.create(podsPath, barePod("after-taint", "one", tolerateMaintenance))
		evictedInAMinute("after-taint")

		c.master.stop()
		c.create(podsPath, barePod("before-election", "one", tolerateMaintenance))
		time.Sleep(2 * time.Minute)
		c.master.start()
		evictedInAMinute("before-election")
	})
}

func TestEvictionChecksTheLiveNode(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.create(podsPath, barePod("a", "one", tolerateMaintenance))
		c.patch(nodesPath+"/one", maintenanceTaint)
		time.Sleep(30 * time.Second)
		c.master.stall("nodes")
		c.patch(nodesPath+"/one", `{"spec":{"taints":null}}`)
		time.Sleep(time.Minute)
		c.holds(podsPath, "a")
	})
}

package cluster

import (
	"net/http"
	"testing"
	"time"
)

const taintRulePath = resourcePath + "/devicetaintrules/broken"

// withTolerantPods runs three pods, each with a device of node a. They tolerate the taint "broken"
// for no time, for a minute, and for ever.
func withTolerantPods(t *testing.T, test func(*cluster)) {
	withDevices(t, func(c *cluster) {
		c.publish("a", "{name: d0}, {name: d1}, {name: d2}")
		for name, toleration := range map[string]string{
			"strict":  "{key: other, operator: Exists}",
			"patient": "{key: broken, operator: Exists, effect: NoExecute, tolerationSeconds: 60}",
			"lenient": "{key: broken, operator: Exists, effect: NoExecute}",
		} {
			c.template(name, "devices: {requests: [{name: r, exactly: {deviceClassName: gpu, tolerations: ["+toleration+"]}}]}")
			c.createPods("resourceClaims: [{name: gpu, resourceClaimTemplateName: "+name+"}],", name)
		}
		c.expectNodes("a a a")
		test(c)
	})
}

func (c *cluster) taintDevices(effect string) {
	c.t.Helper()
	c.create(resourcePath+"/devicetaintrules", "metadata: {name: broken}\nspec: {deviceSelector: {pool: a}, taint: {key: broken, effect: "+effect+"}}")
	time.Sleep(settled)
}

func TestDeviceTaintRuleEvicts(t *testing.T) {
	withTolerantPods(t, func(c *cluster) {
		c.taintDevices("None")
		c.expectContains(taintRulePath, "status.conditions", "3 allocated devices selected. The effect NoExecute would evict 2 pods in 1 namespace.")
		c.expectNodes("a a a")

		c.master.injectOnce(http.MethodDelete, "/pods/strict", fault{reject: http.StatusInternalServerError})
		c.patch(taintRulePath, `{"spec": {"taint": {"effect": "NoExecute"}}}`)
		time.Sleep(50 * time.Second)
		c.expectNodes("a a")
		c.expectEvent("strict", "DeviceTaintManagerEviction", "has the NoExecute taint broken")
		c.expectContains(taintRulePath, "status.conditions", "reason:PodsPendingEviction status:True")
		time.Sleep(20 * time.Second)
		c.expectNodes("a")
		c.holds(podsPath, "lenient")
		c.expectContains(taintRulePath, "status.conditions", "2 pods evicted")
	})
}

func TestTaintInAResourceSliceEvicts(t *testing.T) {
	withTolerantPods(t, func(c *cluster) {
		const taints = `"taints": [{"key": "broken", "effect": "NoExecute"}]`
		c.patch(resourcePath+"/resourceslices/a", `{"spec": {"devices": [{"name": "d0", `+taints+`}, {"name": "d1", `+taints+`}, {"name": "d2", `+taints+`}]}}`)
		time.Sleep(settled)
		c.expectNodes("a a")
		c.holds(podsPath, "lenient")
	})
}

func TestRemovedDeviceTaintEvictsNobodyDespiteAStaleCache(t *testing.T) {
	withTolerantPods(t, func(c *cluster) {
		c.taintDevices("NoExecute")
		c.master.stall("devicetaintrules")
		c.delete(taintRulePath)
		time.Sleep(2 * time.Minute)
		c.holds(podsPath, "lenient", "patient")
	})
}

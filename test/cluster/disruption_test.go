package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const guardedBudget = "metadata: {name: guarded}\nspec: {maxUnavailable: 1, selector: {matchLabels: {app: guarded}}}"

// addPoolPod creates a pod of the pool "guarded", as its operator would.
func (c *cluster) addPoolPod(node string) {
	c.t.Helper()
	c.create(podsPath, `
metadata: {generateName: pool-, labels: {app: guarded}, `+c.ownedBy(poolsPath+"/guarded")+`}
spec: {nodeName: `+node+`, containers: [{name: c, image: i}]}`)
}

func TestBudgetOverCustomResources(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const budget = budgetsPath + "/guarded"
		expect := func(pods, allowed string) {
			t.Helper()
			time.Sleep(35 * time.Second)
			c.expect(budget, "status.expectedPods", pods)
			c.expect(budget, "status.disruptionsAllowed", allowed)
		}
		c.node("one", "4")
		c.definePools()
		c.create(poolsPath, pool("guarded", 3))
		for range 3 {
			c.addPoolPod("one")
		}
		c.create(deploymentsPath, workload("guarded", "replicas: 3,", ""))
		c.create(budgetsPath, guardedBudget)
		expect("6", "1")
		c.patch(poolsPath+"/guarded", `{"spec":{"replicas":4}}`)
		expect("7", "0")
		c.addPoolPod("one")
		expect("7", "1")

		// An owner without a scale subresource makes the expected number unknown.
		c.create(configMapsPath, "metadata: {name: owner}")
		c.create(podsPath, barePod("odd, labels: {app: guarded}, "+c.ownedBy(configMapsPath+"/owner"), "one", ""))
		expect("7", "0")
		if conditions := c.field(budget, "status.conditions"); !strings.Contains(conditions, "SyncFailed") {
			t.Errorf("the budget does not report the failure: %s", conditions)
		}
	})
}

func TestBudgetFollowsScaleWithoutPodEvents(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.create(deploymentsPath, workload("guarded", "replicas: 2,", ""))
		c.create(budgetsPath, guardedBudget)
		time.Sleep(time.Second)
		c.master.inject(func(r *http.Request) (f fault) {
			if r.Method == http.MethodPost {
				f.reject = http.StatusForbidden
			}
			return f
		})
		c.patch(deploymentsPath+"/guarded", `{"spec":{"replicas":3}}`)
		time.Sleep(time.Second)
		c.expect(budgetsPath+"/guarded", "status.disruptionsAllowed", "0")
	})
}

// An eviction is recorded in the budget for two minutes. A cache can be staler than that.
func TestEvictedPodDoesNotCountWithStaleCache(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.create(deploymentsPath, workload("guarded", "replicas: 2,", ""))
		c.create(budgetsPath, guardedBudget)
		time.Sleep(time.Second)
		c.master.stall("pods")
		victim := c.pods("guarded")[0].Name
		c.create(podsPath+"/"+victim+"/eviction", "metadata: {name: "+victim+"}")
		time.Sleep(3 * time.Minute)
		c.expect(budgetsPath+"/guarded", "status.disruptionsAllowed", "0")
	})
}

func TestStaleDisruptionTargetIsReset(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		expect := func(name, want string) {
			t.Helper()
			conditions, _, _ := unstructured.NestedSlice(c.get(podsPath+"/"+name).Object, "status", "conditions")
			i := slices.IndexFunc(conditions, func(c any) bool { return c.(map[string]any)["type"] == "DisruptionTarget" })
			if i < 0 || conditions[i].(map[string]any)["status"] != want {
				t.Errorf("pod %s: want DisruptionTarget=%s in %v", name, want, conditions)
			}
		}
		for name, reason := range map[string]string{"spared": "PreemptionByScheduler", "stopping": "TerminationByKubelet"} {
			c.create(podsPath, barePod(name, "one", ""))
			time.Sleep(time.Second)
			c.patch(podsPath+"/"+name+"/status", fmt.Sprintf(
				`{"status":{"conditions":[{"type":"DisruptionTarget","status":"True","reason":%q,"lastTransitionTime":%q}]}}`,
				reason, time.Now().Format(time.RFC3339)))
		}
		time.Sleep(110 * time.Second)
		expect("spared", "True")
		time.Sleep(20 * time.Second)
		expect("spared", "False")
		expect("stopping", "True")
	})
}

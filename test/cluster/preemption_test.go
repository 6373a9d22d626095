package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// settled is long enough for the scheduler to retry a pod after its longest back-off.
const settled = 15 * time.Second

// priorities creates the PriorityClasses p1 to p4, with these values.
func (c *cluster) priorities() {
	for value := 1; value <= 4; value++ {
		c.create("/apis/scheduling.k8s.io/v1/priorityclasses", fmt.Sprintf("metadata: {name: p%[1]d}\nvalue: %[1]d", value))
	}
}

// submit creates a pod with a priority and a CPU request, and lets the scheduler work.
func (c *cluster) submit(name, class, cpu string) {
	c.t.Helper()
	c.create(podsPath, fmt.Sprintf(`
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec: {priorityClassName: %s, containers: [{name: c, image: i, resources: {requests: {cpu: %s}}}]}`, name, class, cpu))
	time.Sleep(time.Second)
}

// kill removes a pod at once, as its kubelet does when the containers have stopped.
func (c *cluster) kill(name string) {
	c.t.Helper()
	c.do(c.CoreV1().RESTClient().Delete().AbsPath(podsPath+"/"+name).Param("gracePeriodSeconds", "0"))
}

func (c *cluster) expectContains(path, field, want string) {
	c.t.Helper()
	if got := c.field(path, field); !strings.Contains(got, want) {
		c.t.Errorf("%s: %s is %q, which lacks %q", path, field, got, want)
	}
}

// The space that preemption frees is held for the preemptor, also across a change of leader.
func TestPreemptionReservesTheNode(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.priorities()
		stopKubelet := c.node("n", "2")
		c.submit("first", "p1", "1")
		c.submit("second", "p1", "1")
		stopKubelet() // the victims stay terminating
		c.submit("urgent", "p3", "2")
		c.expect(podsPath+"/urgent", "status.nominatedNodeName", "n")
		for _, victim := range []string{"/first", "/second"} {
			c.expectContains(podsPath+victim, "status.conditions", "reason:PreemptionByScheduler status:True type:DisruptionTarget")
			c.expect(podsPath+victim, "metadata.deletionGracePeriodSeconds", "30")
		}
		if !c.hasEvent("Preempted") {
			t.Error("there is no event Preempted")
		}

		c.kill("first")
		c.submit("lower", "p2", "1")
		c.master.stop()
		c.master.start()
		c.submit("equal", "p3", "1")
		c.expect(podsPath+"/lower", "spec.nodeName", "")
		c.expect(podsPath+"/equal", "spec.nodeName", "")
		c.expectContains(podsPath+"/urgent", "status.conditions", "not eligible due to a terminating pod on the nominated node")

		c.kill("second")
		time.Sleep(settled)
		c.expect(podsPath+"/urgent", "spec.nodeName", "n")
		c.expect(podsPath+"/urgent", "status.nominatedNodeName", "")
	})
}

func TestNominationEnds(t *testing.T) {
	nominate := func(c *cluster) {
		c.priorities()
		stopKubelet := c.node("n", "2")
		c.submit("victim", "p1", "1")
		stopKubelet()
		c.submit("nominee", "p3", "2")
		c.expect(podsPath+"/nominee", "status.nominatedNodeName", "n")
	}
	t.Run("a pod of higher priority takes it over", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			nominate(c)
			c.submit("higher", "p4", "2")
			time.Sleep(settled)
			c.expect(podsPath+"/higher", "status.nominatedNodeName", "n")
			c.expect(podsPath+"/nominee", "status.nominatedNodeName", "")
		})
	})
	t.Run("the pod is deleted", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			nominate(c)
			c.submit("waiting", "p1", "1")
			c.expect(podsPath+"/waiting", "spec.nodeName", "")
			c.delete(podsPath + "/nominee")
			time.Sleep(settled)
			c.expect(podsPath+"/waiting", "spec.nodeName", "n")
		})
	})
}

// The steps of the conformance test "runs ReplicaSets to verify preemption running path".
func TestPreemptedReplicasAreReplacedOnce(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.priorities()
		c.node("n", "1")
		for i, cpu := range []string{"200m", "300m", "450m"} {
			manifest := workload(fmt.Sprint("rs", i+1), "", fmt.Sprintf("priorityClassName: p%d,", i+1))
			c.create(appsPath+"/replicasets", strings.Replace(manifest, "image: i", "image: i, resources: {requests: {cpu: "+cpu+"}}", 1))
			time.Sleep(time.Second)
		}
		c.submit("urgent", "p4", "500m")
		time.Sleep(time.Minute)
		c.expect(podsPath+"/urgent", "spec.nodeName", "n")
		for name, want := range map[string]int{"rs1": 2, "rs2": 2, "rs3": 1} {
			created := c.names("/api/v1/namespaces/default/events?fieldSelector=reason=SuccessfulCreate,involvedObject.name=" + name)
			if len(created) != want {
				t.Errorf("%s created %d pods, want %d", name, len(created), want)
			}
		}
	})
}

func TestPreemptionPrefersPodsWithoutABudget(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.priorities()
		c.node("n", "2")
		c.submit("guarded", "p1", "1")
		c.submit("unguarded", "p2", "1")
		c.create(budgetsPath, "metadata: {name: b}\nspec: {minAvailable: 1, selector: {matchLabels: {app: guarded}}}")
		time.Sleep(time.Second)
		c.submit("urgent", "p3", "1")
		c.holds(podsPath, "guarded", "urgent")
	})
}

func TestPreemptionRetriesAFailedDeletion(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.priorities()
		c.node("n", "1")
		c.submit("victim", "p1", "1")
		c.master.injectOnce(http.MethodDelete, "/victim", fault{reject: http.StatusInternalServerError})
		c.submit("urgent", "p2", "1")
		time.Sleep(settled)
		c.expect(podsPath+"/urgent", "spec.nodeName", "n")
	})
}

// A pod that takes the victim's name while a request is under way is left alone.
func TestPreemptionSparesANamesake(t *testing.T) {
	for method, suffix := range map[string]string{http.MethodPatch: "/victim/status", http.MethodDelete: "/victim"} {
		t.Run(method, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *cluster) {
				c.priorities()
				c.node("n", "1")
				c.submit("victim", "p1", "1")
				c.master.injectOnce(method, suffix, fault{delay: 5 * time.Second})
				c.submit("urgent", "p2", "1")
				c.kill("victim")
				c.submit("victim", "p1", "0")
				time.Sleep(settled)
				c.expect(podsPath+"/urgent", "spec.nodeName", "n")
				if got := c.field(podsPath+"/victim", "status.conditions"); got == "" || strings.Contains(got, "DisruptionTarget") {
					t.Errorf("the new pod was deleted or marked; its conditions: %s", got)
				}
			})
		})
	}
}

// While the cache does not show the victim as terminating, a retry preempts no further pod.
func TestPreemptionWithAStaleCache(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.priorities()
		c.node("a", "1")
		c.submit("victim", "p2", "1")
		c.node("b", "1")
		c.submit("bystander", "p1", "1")
		c.create(budgetsPath, "metadata: {name: b}\nspec: {minAvailable: 1, selector: {matchLabels: {app: bystander}}}")
		time.Sleep(time.Second)
		c.master.injectOnce(http.MethodPatch, "/urgent/status", fault{delay: 2 * time.Second})
		c.submit("urgent", "p3", "1")
		resume := c.master.stall("pods")
		c.delete(budgetsPath + "/b") // the bystander is now the better victim
		c.node("small", "100m")      // causes a retry
		time.Sleep(settled)
		resume()
		time.Sleep(settled)
		c.expect(podsPath+"/urgent", "spec.nodeName", "a")
		c.holds(podsPath, "bystander", "urgent")
	})
}

func TestReplicasSpreadOverZones(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		for _, name := range []string{"a1", "a2", "a3", "b1"} {
			cpu := map[byte]string{'a': "8", 'b': "1"}[name[0]] // by resources alone, zone a is better
			c.node(name, cpu)
			c.patch(nodesPath+"/"+name, `{"metadata": {"labels": {"topology.kubernetes.io/zone": "`+name[:1]+`"}}}`)
		}
		time.Sleep(time.Second)
		c.create(deploymentsPath, workload("web", "replicas: 0,", ""))
		c.create(statefulSetsPath, workload("db", "replicas: 0,", ""))
		c.create(servicesPath, "metadata: {name: s}\nspec: {selector: {app: bare}, ports: [{port: 80}]}")
		time.Sleep(time.Second) // the scheduler must know the workloads before it sees their pods
		c.patch(deploymentsPath+"/web", `{"spec": {"replicas": 2}}`)
		c.patch(statefulSetsPath+"/db", `{"spec": {"replicas": 2}}`)
		for _, name := range []string{"bare1", "bare2"} {
			c.create(podsPath, "metadata: {name: "+name+", labels: {app: bare}}\nspec: {containers: [{name: c, image: i}]}")
		}
		time.Sleep(settled)
		for _, app := range []string{"web", "db", "bare"} {
			if pods := c.names(podsPath + "?fieldSelector=spec.nodeName=b1&labelSelector=app=" + app); len(pods) != 1 {
				t.Errorf("zone b has %d of the 2 pods of %s", len(pods), app)
			}
		}
	})
}

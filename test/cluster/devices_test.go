package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	resourcePath       = "/apis/resource.k8s.io/v1"
	resourceClaimsPath = resourcePath + "/namespaces/default/resourceclaims"

	oneGPU       = "devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}"
	fromTemplate = "resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}],"
	sharedClaim  = "resourceClaims: [{name: gpu, resourceClaimName: shared}],"
)

// withDevices simulates a cluster with the nodes a and b, and a class and a template named gpu.
func withDevices(t *testing.T, test func(*cluster)) {
	simulate(t, func(_ *testing.T, c *cluster) {
		c.node("a", "4")
		c.node("b", "4")
		c.create(resourcePath+"/deviceclasses", "metadata: {name: gpu}\nspec: {extendedResourceName: example.com/gpu}")
		c.template("gpu", oneGPU)
		test(c)
	})
}

func (c *cluster) template(name, spec string) {
	c.t.Helper()
	c.create(resourcePath+"/namespaces/default/resourceclaimtemplates", "metadata: {name: "+name+"}\nspec: {metadata: {labels: {from: "+name+"}}, spec: {"+spec+"}}")
}

// publish does what the driver of a node does.
func (c *cluster) publish(node, devices string) {
	c.t.Helper()
	c.create(resourcePath+"/resourceslices", fmt.Sprintf(`
metadata: {name: %[1]s}
spec: {driver: gpu.example.com, nodeName: %[1]s, pool: {name: %[1]s, generation: 1, resourceSliceCount: 1}, devices: [%s]}`, node, devices))
	time.Sleep(time.Second)
}

// createPods creates unbound pods at the same time, and lets the scheduler work.
func (c *cluster) createPods(spec string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.create(podsPath, barePod(name, `""`, spec))
	}
	time.Sleep(settled)
}

// expectNodes checks the sorted nodes of all pods. A pending pod is "-".
func (c *cluster) expectNodes(want string) {
	c.t.Helper()
	var nodes []string
	for _, name := range c.names(podsPath) {
		node := c.field(podsPath+"/"+name, "spec.nodeName")
		if node == "" {
			node = "-"
		}
		nodes = append(nodes, node)
	}
	slices.Sort(nodes)
	if got := strings.Join(nodes, " "); got != want {
		c.t.Errorf("the pods are on %q, want %q", got, want)
	}
}

func (c *cluster) finish(pod string) {
	c.t.Helper()
	c.patch(podsPath+"/"+pod+"/status", `{"status": {"phase": "Succeeded"}}`)
	time.Sleep(settled)
}

func TestClaimsFromTemplates(t *testing.T) {
	withDevices(t, func(c *cluster) {
		c.createPods(fromTemplate, "first")
		c.expectContains(podsPath+"/first", "status.conditions", "2 cannot allocate all claims")
		c.publish("b", "{name: d0}")
		c.createPods(fromTemplate, "second")
		c.expect(podsPath+"/first", "spec.nodeName", "b")
		c.expect(podsPath+"/second", "spec.nodeName", "")

		claims := c.names(resourceClaimsPath + "?labelSelector=from=gpu")
		if len(claims) != 2 {
			t.Fatalf("the claims are %v, want one for each pod", claims)
		}
		claim := resourceClaimsPath + "/" + claims[0]
		c.expectContains(podsPath+"/first", "status.resourceClaimStatuses", claims[0])
		c.expectContains(claim, "status.allocation", "device:d0")
		c.expectContains(claim, "status.reservedFor", c.uid(podsPath+"/first"))
		c.expect(claim, "metadata.finalizers", "[resource.kubernetes.io/delete-protection]")

		c.finish("first")
		c.expect(podsPath+"/second", "spec.nodeName", "b")
		c.holds(resourceClaimsPath, claims[1])
		c.delete(podsPath + "/second")
		c.holds(resourceClaimsPath)
	})
}

func TestSharedClaim(t *testing.T) {
	withDevices(t, func(c *cluster) {
		const claim = resourceClaimsPath + "/shared"
		c.publish("b", "{name: d0}")
		c.createPods(sharedClaim, "one", "two")
		c.expectContains(podsPath+"/one", "status.conditions", `could not find ResourceClaim "default/shared"`)
		c.create(resourceClaimsPath, "metadata: {name: shared}\nspec: {"+oneGPU+"}")
		time.Sleep(2 * settled)
		c.expectNodes("b b")

		// A pod that bypasses the scheduler becomes a consumer too. One that cannot follow the
		// allocation does not take it from the others.
		c.create(podsPath, barePod("bound", "b", sharedClaim))
		c.createPods(sharedClaim+"nodeSelector: {kubernetes.io/hostname: a},", "elsewhere")
		c.expectContains(claim, "status.reservedFor", "name:bound")
		c.expectContains(podsPath+"/elsewhere", "status.conditions", "resourceclaim not available on the node")

		c.delete(podsPath + "/one")
		c.finish("two")
		c.expectContains(claim, "status.allocation", "device:d0")
		c.finish("bound")
		c.expect(claim, "status", "map[]")
		c.expect(claim, "metadata.finalizers", "")
	})
}

func TestDeletedClaimWaitsForItsConsumer(t *testing.T) {
	withDevices(t, func(c *cluster) {
		c.publish("a", "{name: d0}")
		c.create(resourceClaimsPath, "metadata: {name: shared}\nspec: {"+oneGPU+"}")
		c.createPods(sharedClaim, "user")
		c.delete(resourceClaimsPath + "/shared")
		c.createPods(sharedClaim, "late")
		c.expectContains(resourceClaimsPath+"/shared", "status.allocation", "device:d0")
		c.expectContains(podsPath+"/late", "status.conditions", "is being deleted")
		c.finish("user")
		c.holds(resourceClaimsPath)
	})
}

func TestMissingTemplateAndClass(t *testing.T) {
	withDevices(t, func(c *cluster) {
		c.publish("a", "{name: d0}")
		pod := strings.Repeat("p", 52) + ".long" // the claim's name is cut at the dot
		// The gate keeps the scheduler silent. On the fake clock, its event would get the same name.
		c.createPods("schedulingGates: [{name: g}], resourceClaims: [{name: x, resourceClaimTemplateName: late}],", pod)
		if !c.hasEvent("FailedResourceClaimCreation") {
			t.Error("no event reports the missing template")
		}
		c.patch(podsPath+"/"+pod, `{"spec": {"schedulingGates": null}}`)
		c.template("late", strings.Replace(oneGPU, "gpu", "late", 1))
		time.Sleep(settled)
		c.expectContains(podsPath+"/"+pod, "status.conditions", "device class late does not exist")
		c.create(resourcePath+"/deviceclasses", "metadata: {name: late}\nspec: {}")
		time.Sleep(settled)
		c.expectNodes("a")
	})
}

func TestDeviceSelection(t *testing.T) {
	const gpuOfModel = `deviceClassName: gpu, selectors: [{cel: {expression: 'device.attributes["gpu.example.com"].model == "%s"'}}]`
	t.Run("the first available alternative is preferred", func(t *testing.T) {
		withDevices(t, func(c *cluster) {
			c.publish("a", "{name: d0, attributes: {model: {string: small}}}")
			c.publish("b", "{name: d0, attributes: {model: {string: large}}}")
			c.create(podsPath, barePod("load", "b", ""))
			c.template("any", fmt.Sprintf("devices: {requests: [{name: r, firstAvailable: [{name: l, "+gpuOfModel+"}, {name: s, "+gpuOfModel+"}]}]}", "large", "small"))
			c.createPods("resourceClaims: [{name: x, resourceClaimTemplateName: any}],", "p")
			c.expect(podsPath+"/p", "spec.nodeName", "b")
		})
	})
	t.Run("a faulty selector is reported, even if it works on one node", func(t *testing.T) {
		withDevices(t, func(c *cluster) {
			c.publish("a", "{name: d0, attributes: {model: {string: large}}}")
			c.publish("b", "{name: d0}")
			c.template("model", fmt.Sprintf("devices: {requests: [{name: r, exactly: {"+gpuOfModel+"}}]}", "large"))
			c.createPods("resourceClaims: [{name: x, resourceClaimTemplateName: model}],", "p")
			c.expectContains(podsPath+"/p", "status.conditions", "no such key: model")
		})
	})
	t.Run("a DeviceTaintRule keeps pods away", func(t *testing.T) {
		withDevices(t, func(c *cluster) {
			c.create(resourcePath+"/devicetaintrules", "metadata: {name: r}\nspec: {deviceSelector: {pool: a}, taint: {key: broken, effect: NoSchedule}}")
			c.publish("a", "{name: d0}")
			c.createPods(fromTemplate, "p")
			c.expectNodes("-")
			c.delete(resourcePath + "/devicetaintrules/r")
			time.Sleep(settled)
			c.expectNodes("a")
		})
	})
	t.Run("claims share the capacity of a device", func(t *testing.T) {
		withDevices(t, func(c *cluster) {
			c.publish("a", "{name: d0, allowMultipleAllocations: true, capacity: {memory: {value: 10Gi}}}")
			c.template("part", "devices: {requests: [{name: r, exactly: {deviceClassName: gpu, capacity: {requests: {memory: 4Gi}}}}]}")
			c.createPods("resourceClaims: [{name: x, resourceClaimTemplateName: part}],", "p1", "p2", "p3")
			c.expectNodes("- a a")
		})
	})
}

func TestExtendedResourceFromDevices(t *testing.T) {
	const pod = "metadata: {name: %s}\nspec: {containers: [{name: c, image: i, resources: {limits: {example.com/gpu: 1}}}]}"
	withDevices(t, func(c *cluster) {
		c.publish("a", "{name: d0}")
		// The claim of the failed attempt is replaced, once the cache shows it.
		resume := c.master.stall("resourceclaims")
		c.master.injectOnce(http.MethodPost, "/first/binding", fault{reject: http.StatusInternalServerError})
		c.create(podsPath, fmt.Sprintf(pod, "first"))
		time.Sleep(settled)
		c.expectContains(podsPath+"/first", "status.conditions", "in the process of being allocated")
		resume()
		time.Sleep(2 * settled)
		c.create(podsPath, fmt.Sprintf(pod, "second"))
		time.Sleep(settled)
		c.expectNodes("- a")
		claims := c.names(resourceClaimsPath)
		if len(claims) != 1 {
			t.Fatalf("the claims are %v, want one", claims)
		}
		c.expect(podsPath+"/first", "status.extendedResourceClaimStatus.resourceClaimName", claims[0])

		// A node that advertises the resource needs no claim.
		c.patch(nodesPath+"/b/status", `{"status": {"allocatable": {"example.com/gpu": "1"}}}`)
		time.Sleep(settled)
		c.expectNodes("a b")
		c.finish("first")
		c.holds(resourceClaimsPath)
	})
}

func TestDeviceBindingConditions(t *testing.T) {
	report := func(c *cluster, condition string) {
		c.do(c.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(resourceClaimsPath + "/shared/status").Body(fmt.Appendf(nil,
			`{"status": {"devices": [{"driver": "gpu.example.com", "pool": "a", "device": "d0",
			"conditions": [{"type": %q, "status": "True", "reason": "Test", "message": "", "lastTransitionTime": "2000-01-01T00:00:00Z"}]}]}}`, condition)))
	}
	for name, test := range map[string]struct {
		then func(*cluster)
		want string
	}{
		"met":     {func(c *cluster) { report(c, "Attached") }, "a"},
		"failed":  {func(c *cluster) { c.delete(resourcePath + "/resourceslices/a"); report(c, "Failed") }, "b"},
		"timeout": {func(c *cluster) { c.delete(resourcePath + "/resourceslices/a"); time.Sleep(10 * time.Minute) }, "b"},
		"deleted": {func(c *cluster) { c.delete(podsPath + "/p"); c.awaitDeallocation("shared") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withDevices(t, func(c *cluster) {
				c.publish("a", "{name: d0, bindsToNode: true, bindingConditions: [Attached], bindingFailureConditions: [Failed]}")
				c.create(resourceClaimsPath, "metadata: {name: shared}\nspec: {"+oneGPU+"}")
				c.createPods(sharedClaim, "p")
				c.publish("b", "{name: d0}")
				c.expectNodes("-")
				if !c.hasEvent("BindingConditionsPending") {
					t.Error("no event says what the pod waits for")
				}
				test.then(c)
				time.Sleep(settled)
				c.expectNodes(test.want)
			})
		})
	}
}

func (c *cluster) awaitDeallocation(claim string) {
	c.t.Helper()
	c.await("claim "+claim+" is deallocated", func() (bool, any) {
		allocation := c.field(resourceClaimsPath+"/"+claim, "status.allocation")
		return allocation == "", allocation
	})
}

// One device goes to exactly one of two claims, whatever happens to the request that stores the
// first allocation, and although the cache does not show it for minutes.
func TestDeviceIsAllocatedOnce(t *testing.T) {
	for name, f := range map[string]fault{
		"stored":        {},
		"response lost": {loseResponse: http.StatusGatewayTimeout},
		"request lost":  {reject: http.StatusGatewayTimeout},
		"forbidden":     {reject: http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			withDevices(t, func(c *cluster) {
				for _, name := range []string{"one", "two"} {
					c.create(resourceClaimsPath, "metadata: {name: "+name+"}\nspec: {"+oneGPU+"}")
				}
				c.publish("a", "{name: d0}")
				resume := c.master.stall("resourceclaims")
				c.master.injectOnce(http.MethodPut, "/one/status", f)
				for _, name := range []string{"one", "two"} {
					c.createPods("resourceClaims: [{name: x, resourceClaimName: "+name+"}],", name)
				}
				time.Sleep(2 * time.Minute)
				resume()
				time.Sleep(settled)
				c.expectNodes("- a")
			})
		})
	}
}

// A lost response or a stale cache leads to neither a second claim nor an early deallocation.
func TestClaimControllerWithStaleCaches(t *testing.T) {
	withDevices(t, func(c *cluster) {
		c.publish("a", "{name: d0}")
		resume := c.master.stall("resourceclaims")
		c.master.injectOnce(http.MethodPost, "/resourceclaims", fault{loseResponse: http.StatusGatewayTimeout})
		c.createPods(fromTemplate, "p")
		resume()
		time.Sleep(settled)
		c.expectNodes("a")
		claims := c.names(resourceClaimsPath)
		if len(claims) != 1 {
			t.Fatalf("the claims are %v, want one", claims)
		}

		resume = c.master.stall("pods")
		defer resume()
		c.create(podsPath, barePod("unseen", "a", ""))
		claim := resourceClaimsPath + "/" + claims[0]
		c.patch(claim+"/status", fmt.Sprintf(`{"status": {"reservedFor": [{"resource": "pods", "name": "unseen", "uid": %q}]}}`, c.uid(podsPath+"/unseen")))
		time.Sleep(settled)
		c.expectContains(claim, "status.reservedFor", "name:unseen")
	})
}

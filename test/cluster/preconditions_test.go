package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The tests in this file change an object between a controller's decision and its write, or fail
// the read that should confirm the decision.

// failReads fails the master's requests for the object at path.
func (c *cluster) failReads(path string) {
	c.master.inject(func(r *http.Request) (f fault) {
		if r.Method == http.MethodGet && r.URL.Path == path {
			f.reject = http.StatusInternalServerError
		}
		return f
	})
}

// overtake calls trigger, which must make the master send a request, and calls change while that
// request is on its way.
func (c *cluster) overtake(method, path string, trigger, change func()) {
	c.t.Helper()
	sent := make(chan struct{}, 1)
	c.master.inject(func(r *http.Request) (f fault) {
		if r.Method == method && r.URL.Path == path && len(sent) == 0 {
			sent <- struct{}{}
			f.delay = time.Second
		}
		return f
	})
	trigger()
	c.await(method+" "+path, func() (bool, any) { return len(sent) > 0, nil })
	change()
	time.Sleep(settled)
}

func TestCollectorSparesAnObjectThatChangesBeforeItsDeletion(t *testing.T) {
	const dependent = secretsPath + "/dependent"
	release := func(c *cluster) { c.patch(dependent, `{"metadata": {"ownerReferences": null}}`) }
	replace := func(c *cluster) {
		c.delete(dependent)
		c.create(secretsPath, "metadata: {name: dependent}")
	}
	for name, test := range map[string]struct {
		change  func(*cluster)
		unblock bool
	}{
		"released":                  {change: release},
		"replaced":                  {change: replace},
		"released after unblocking": {change: release, unblock: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *cluster) {
				c.create(configMapsPath, "metadata: {name: owner}")
				c.create(secretsPath, "metadata: {name: dependent, "+c.ownedBy(configMapsPath+"/owner")+"}")
				if test.unblock { // a child in foreground deletion may be part of a cycle
					c.create(configMapsPath, "metadata: {name: child, "+c.ownedBy(dependent)+"}")
					c.create(configMapsPath, "metadata: {name: leaf, finalizers: [example.com/hold], "+c.ownedBy(configMapsPath+"/child")+"}")
					c.deleteWith(configMapsPath+"/child", metav1.DeletePropagationForeground)
				}
				moment()
				c.overtake(http.MethodDelete, dependent,
					func() { c.deleteWith(configMapsPath+"/owner", metav1.DeletePropagationForeground) },
					func() { test.change(c) })
				if c.uid(dependent) == "" {
					t.Error("the collector deleted an object that has no owner reference")
				}
				c.expect(configMapsPath+"/owner", "metadata.name", "")
			})
		})
	}
}

func TestForegroundDeletionOfACycleEnds(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(secretsPath, "metadata: {name: a}")
		c.create(secretsPath, "metadata: {name: b, "+c.ownedBy(secretsPath+"/a")+"}")
		c.patch(secretsPath+"/a", `{"metadata": {"ownerReferences": [
			{"apiVersion": "v1", "kind": "Secret", "name": "b", "uid": "`+c.uid(secretsPath+"/b")+`", "blockOwnerDeletion": true}]}}`)
		c.deleteWith(secretsPath+"/a", metav1.DeletePropagationForeground)
		c.holds(secretsPath)
	})
}

func TestCollectorReadsTheLiveOwnerReferences(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(configMapsPath, "metadata: {name: owner}")
		for _, name := range []string{"owned", "released"} {
			c.create(secretsPath, "metadata: {name: "+name+", "+c.ownedBy(configMapsPath+"/owner")+"}")
		}
		moment()
		c.master.stall("secrets")
		c.patch(secretsPath+"/released", `{"metadata": {"ownerReferences": null}}`)
		c.delete(configMapsPath + "/owner")
		moment()
		c.holds(secretsPath, "released")
	})
}

func TestOwnerStaysUntilItsDependentsAreOrphaned(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(configMapsPath, "metadata: {name: owner}")
		c.create(secretsPath, "metadata: {name: s, "+c.ownedBy(configMapsPath+"/owner")+"}")
		c.failReads(secretsPath + "/s")
		c.deleteWith(configMapsPath+"/owner", metav1.DeletePropagationOrphan)
		moment()
		c.expect(configMapsPath+"/owner", "metadata.finalizers", "[orphan]")
		c.master.inject(nil)
		c.holds(configMapsPath, "kube-root-ca.crt")
		moment()
		c.holds(secretsPath, "s")
	})
}

func TestVolumeIsNotReleasedWhileItsClaimCannotBeRead(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.failReads(claimsPath + "/data")
		c.addVolume("v", "", "1Gi", "claimRef: {namespace: default, name: data, uid: gone},")
		c.expect(volumesPath+"/v", "status.phase", "Pending")
		c.master.inject(nil)
		time.Sleep(settled)
		c.expect(volumesPath+"/v", "status.phase", "Released")
	})
}

func TestBinderSparesAVolumeThatIsReservedMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addVolume("v", "", "1Gi", "")
		c.overtake(http.MethodPut, volumesPath+"/v",
			func() { c.addClaim("data", "", "1Gi", "") },
			func() { c.patch(volumesPath+"/v", `{"spec": {"claimRef": {"namespace": "default", "name": "other"}}}`) })
		c.expect(volumesPath+"/v", "spec.claimRef.name", "other")
		c.expect(claimsPath+"/data", "status.phase", "Pending")
	})
}

// The claim gets no allocation, and the device that was chosen for it is free for another pod.
func TestResourceClaimChangesBeforeItsAllocationIsStored(t *testing.T) {
	const claim = resourceClaimsPath + "/shared"
	for name, change := range map[string]func(*cluster){
		"being deleted": func(c *cluster) {
			c.patch(claim, `{"metadata": {"finalizers": ["example.com/hold"]}}`)
			c.delete(claim)
		},
		"replaced": func(c *cluster) {
			c.delete(claim)
			c.create(resourceClaimsPath, "metadata: {name: shared}\nspec: {"+strings.Replace(oneGPU, "gpu", "other", 1)+"}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDevices(t, func(c *cluster) {
				c.create(resourceClaimsPath, "metadata: {name: shared}\nspec: {"+oneGPU+"}")
				c.publish("a", "{name: d0}")
				c.overtake(http.MethodGet, claim,
					func() { c.create(podsPath, barePod("first", `""`, sharedClaim)) },
					func() { change(c) })
				c.createPods(fromTemplate, "second")
				c.expect(claim, "status", "map[]")
				c.expect(podsPath+"/first", "spec.nodeName", "")
				c.expect(podsPath+"/second", "spec.nodeName", "a")
			})
		})
	}
}

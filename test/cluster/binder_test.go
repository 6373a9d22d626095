package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// volumeManifest returns a PersistentVolume. spec has further fields, each followed by a comma.
func volumeManifest(name, class, size, spec string) string {
	return fmt.Sprintf("metadata: {name: %[1]s}\nspec: {%[4]s storageClassName: %[2]q, capacity: {storage: %[3]s}, accessModes: [ReadWriteOnce], hostPath: {path: /%[1]s}}", name, class, size, spec)
}

func claimManifest(name, class, size, spec string) string {
	return fmt.Sprintf("metadata: {name: %s}\nspec: {%[4]s storageClassName: %[2]q, resources: {requests: {storage: %[3]s}}, accessModes: [ReadWriteOnce]}", name, class, size, spec)
}

// moment lets the controllers do what is due. It is shorter than every periodic check and than the
// scheduler's back-off.
func moment() { time.Sleep(200 * time.Millisecond) }

func (c *cluster) addVolume(name, class, size, spec string) {
	c.t.Helper()
	c.create(volumesPath, volumeManifest(name, class, size, spec))
	moment()
}

func (c *cluster) addClaim(name, class, size, spec string) {
	c.t.Helper()
	c.create(claimsPath, claimManifest(name, class, size, spec))
	moment()
}

// expectBinding checks both sides of a binding. An empty volume stands for any.
func (c *cluster) expectBinding(claim, volume string) {
	c.t.Helper()
	if volume == "" {
		volume = c.field(claimsPath+"/"+claim, "spec.volumeName")
	}
	c.expect(claimsPath+"/"+claim, "spec.volumeName", volume)
	c.expect(claimsPath+"/"+claim, "status.phase", "Bound")
	c.expect(volumesPath+"/"+volume, "spec.claimRef.uid", c.field(claimsPath+"/"+claim, "metadata.uid"))
	c.expect(volumesPath+"/"+volume, "status.phase", "Bound")
}

// expectEvent checks that the object with a name has an event with a reason and this in its message.
func (c *cluster) expectEvent(name, reason, text string) {
	c.t.Helper()
	var seen []string
	for _, e := range c.list("/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=" + name) {
		if e.Object["reason"] == reason && strings.Contains(fmt.Sprint(e.Object["message"]), text) {
			return
		}
		seen = append(seen, fmt.Sprint(e.Object["reason"], ": ", e.Object["message"]))
	}
	c.t.Errorf("%s has no event %s with %q, but %q", name, reason, text, seen)
}

func TestStaticBinding(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addVolume("small", "", "1Gi", "")
		c.addClaim("data", "", "2Gi", "")
		c.expectEvent("data", "FailedBinding", "1: volume is too small")
		c.addVolume("large", "", "5Gi", "")
		c.expectBinding("data", "large")
		c.expect(claimsPath+"/data", "status.capacity.storage", "5Gi")

		// A retained volume is not given to a namesake of its claim until its claimRef is removed.
		c.delete(claimsPath + "/data")
		moment()
		c.addClaim("data", "", "2Gi", "")
		c.expect(volumesPath+"/large", "status.phase", "Released")
		c.expect(claimsPath+"/data", "status.phase", "Pending")
		c.patch(volumesPath+"/large", `{"spec": {"claimRef": null}}`)
		moment()
		c.expectBinding("data", "large")

		c.delete(volumesPath + "/large")
		c.patch(volumesPath+"/large", `{"metadata": {"finalizers": null}}`)
		moment()
		c.expect(claimsPath+"/data", "status.phase", "Lost")
		c.expectEvent("data", "ClaimLost", "create it again")
		c.addVolume("large", "", "5Gi", "")
		c.expectBinding("data", "large")
	})
}

func TestProvisioningWithALateDefaultClass(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(claimsPath, "metadata: {name: data}\nspec: {resources: {requests: {storage: 1Gi}}, accessModes: [ReadWriteOnce]}")
		c.addClaim("typo", "instnat", "1Gi", "")
		c.expectEvent("typo", "ProvisioningFailed", `"instnat" not found`)
		c.provisioner()
		moment()
		c.expect(claimsPath+"/data", "spec.storageClassName", "instant")
		c.expectBinding("data", "")
		c.delete(claimsPath + "/data")
		c.holds(volumesPath)
	})
}

func TestReclaimPoliciesThatNobodyCarriesOut(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		for _, policy := range []string{"Recycle", "Delete"} {
			name := strings.ToLower(policy)
			c.addVolume(name, "", "1Gi", "persistentVolumeReclaimPolicy: "+policy+",")
			c.addClaim(name, "", "1Gi", "")
			c.delete(claimsPath + "/" + name)
			moment()
			c.expect(volumesPath+"/"+name, "status.phase", "Failed")
			c.expectEvent(name, "VolumeFailed"+policy, "the data is untouched")
			c.patch(volumesPath+"/"+name, `{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}`)
			moment()
			c.expect(volumesPath+"/"+name, "status.phase", "Released")
		}
	})
}

// With 20 ms per write, one claim after the other would take 8 s.
func TestClaimsAreBoundInParallel(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const count = 100
		for i := range count {
			c.create(volumesPath, volumeManifest(fmt.Sprint("v", i), "", "1Gi", ""))
		}
		moment()
		c.master.inject(func(r *http.Request) (f fault) {
			if r.Method == http.MethodPut {
				f.delay = 20 * time.Millisecond
			}
			return f
		})
		for i := range count {
			c.create(claimsPath, claimManifest(fmt.Sprint("c", i), "", "1Gi", ""))
		}
		time.Sleep(2 * time.Second)
		for i := range count {
			c.expectBinding(fmt.Sprint("c", i), "")
		}
	})
}

func TestBinderWithStaleCaches(t *testing.T) {
	t.Run("a volume is not released while its claim is missing from the cache", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			resume := c.master.stall("persistentvolumeclaims")
			c.addClaim("data", "", "1Gi", "")
			c.addVolume("v", "", "1Gi", "claimRef: {namespace: default, name: data, uid: "+c.uid(claimsPath+"/data")+"},")
			c.expect(volumesPath+"/v", "status.phase", "Pending")
			resume()
			moment()
			c.expectBinding("data", "v")
		})
	})
	t.Run("a claim is not lost while its volume is missing from the cache", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			resume := c.master.stall("persistentvolumes")
			c.addVolume("v", "", "1Gi", "")
			c.create(claimsPath, strings.Replace(claimManifest("data", "", "1Gi", "volumeName: v,"), "{", `{annotations: {pv.kubernetes.io/bind-completed: "yes"}, `, 1))
			moment()
			c.expect(claimsPath+"/data", "status.phase", "Pending")
			resume()
			moment()
			c.expectBinding("data", "v")
		})
	})
	t.Run("a deleted claim gets no volume", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			c.addClaim("data", "", "1Gi", "")
			c.master.stall("persistentvolumeclaims")
			c.delete(claimsPath + "/data")
			c.addVolume("v", "", "1Gi", "")
			c.expect(volumesPath+"/v", "spec.claimRef", "")
		})
	})
	t.Run("a claim waits for its consumer although its class is missing from the cache", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			c.master.stall("storageclasses")
			c.class("disks", noProvisioner, "")
			c.addVolume("v", "disks", "1Gi", "")
			c.addClaim("data", "disks", "1Gi", "")
			c.expect(volumesPath+"/v", "spec.claimRef", "")
		})
	})
	t.Run("a second volume for one claim becomes available again", func(t *testing.T) {
		simulate(t, func(t *testing.T, c *cluster) {
			c.addVolume("v", "", "1Gi", "")
			c.addClaim("data", "", "1Gi", "")
			c.addVolume("late", "", "1Gi", "claimRef: {namespace: default, name: data, uid: "+c.uid(claimsPath+"/data")+"},")
			c.expectBinding("data", "v")
			c.expect(volumesPath+"/late", "status.phase", "Available")
			c.expect(volumesPath+"/late", "spec.claimRef.uid", "")
		})
	})
}

const (
	noProvisioner   = "kubernetes.io/no-provisioner"
	ephemeralVolume = `volumes: [{name: v, ephemeral: {volumeClaimTemplate: {metadata: {labels: {from: template}},
  spec: {storageClassName: delayed, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}],`
)

func TestEphemeralVolume(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("a", "4")
		c.provisioner()
		c.create(podsPath, barePod("job", `""`, ephemeralVolume))
		moment()
		c.expect(podsPath+"/job", "status.phase", "Running")
		c.expect(claimsPath+"/job-v", "metadata.labels.from", "template")
		c.delete(podsPath + "/job")
		c.holds(claimsPath)
		c.holds(volumesPath)

		// Another claim of that name is neither used nor deleted. The gate keeps the scheduler's event
		// from getting the same name as the controller's, which is made from the time.
		c.addClaim("job-v", "instant", "1Gi", "")
		c.create(podsPath, barePod("job", `""`, "schedulingGates: [{name: gate}], "+ephemeralVolume))
		moment()
		c.expectEvent("job", "FailedBinding", "was not created for pod")
		c.patch(podsPath+"/job", `{"spec": {"schedulingGates": null}}`)
		moment()
		c.expectPending("job", "was not created for pod")
		c.delete(claimsPath + "/job-v")
		moment()
		c.expect(podsPath+"/job", "status.phase", "Running")
	})
}

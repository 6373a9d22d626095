package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// withVolumes simulates a cluster with the nodes a and b, the hollow provisioner, and the class
// "disks" for volumes that an administrator makes.
func withVolumes(t *testing.T, test func(*cluster)) {
	simulate(t, func(_ *testing.T, c *cluster) {
		c.node("a", "4")
		c.node("b", "4")
		c.provisioner()
		c.class("disks", noProvisioner, "")
		moment()
		test(c)
	})
}

func onNode(name string) string {
	return "nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [" + name + "]}]}]}},"
}

// using returns the volumes of a pod spec.
func using(claims ...string) string {
	var volumes []string
	for i, claim := range claims {
		volumes = append(volumes, fmt.Sprintf("{name: v%d, persistentVolumeClaim: {claimName: %s}}", i, claim))
	}
	return "volumes: [" + strings.Join(volumes, ", ") + "],"
}

func (c *cluster) expectPending(pod, why string) {
	c.t.Helper()
	c.expect(podsPath+"/"+pod, "spec.nodeName", "")
	c.expectContains(podsPath+"/"+pod, "status.conditions", why)
}

func TestPodStartsAsSoonAsItsClaimAppears(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		for _, class := range []string{"instant", "delayed"} {
			c.createPods(using(class), class)
			c.expectPending(class, fmt.Sprintf("persistentvolumeclaim %q not found", class))
			c.addClaim(class, class, "1Gi", "")
			c.expect(podsPath+"/"+class, "status.phase", "Running")
			c.expectBinding(class, "")
		}
	})
}

func TestSchedulerChoosesExistingVolumes(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.addVolume("a1", "disks", "1Gi", onNode("a"))
		c.addVolume("b1", "disks", "1Gi", onNode("b"))
		c.addVolume("b5", "disks", "5Gi", onNode("b"))
		for _, name := range []string{"log", "data", "x", "z"} {
			c.addClaim(name, "disks", "1Gi", "")
		}
		c.expectEvent("log", "WaitForFirstConsumer", "")
		c.createPods(using("log", "data", "log"), "db", "backup")
		c.expectNodes("b b")
		c.expectBinding("log", "b1")
		c.expectBinding("data", "b5")

		c.createPods(using("x"), "x")
		c.createPods(using("z"), "z")
		c.expectBinding("x", "a1")
		c.expectPending("z", "2 node(s) didn't find available persistent volumes to bind")
		c.addVolume("a2", "disks", "2Gi", onNode("a"))
		time.Sleep(settled)
		c.expectNodes("a a b b")

		c.createPods(using("x", "log"), "both")
		c.expectPending("both", "2 node(s) didn't match PersistentVolume's node affinity")
	})
}

// Pods that are scheduled before the cache shows the choices of the others get different volumes.
func TestConcurrentPodsGetDifferentVolumes(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		names := []string{"p", "q", "r"}
		for _, name := range names {
			c.addVolume(name, "disks", "1Gi", onNode("a"))
			c.addClaim(name, "disks", "1Gi", "")
		}
		resume := c.master.stall("persistentvolumes")
		for _, name := range names {
			c.create(podsPath, barePod(name, `""`, using(name)))
		}
		moment()
		resume()
		moment()
		c.expectNodes("a a a")
	})
}

func TestProvisioningFollowsTopologyAndCapacity(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.class("only-b", hollowDriver, "allowedTopologies: [{matchLabelExpressions: [{key: kubernetes.io/hostname, values: [b]}]}]")
		c.addClaim("zonal", "only-b", "1Gi", "")
		c.createPods(using("zonal"), "zonal")
		c.expectNodes("b")

		capacity := func(node, size string) {
			c.create(storagePath+"/namespaces/default/csistoragecapacities", fmt.Sprintf(
				"metadata: {name: %[1]s}\nstorageClassName: delayed\ncapacity: %s\nnodeTopology: {matchLabels: {kubernetes.io/hostname: %[1]s}}", node, size))
		}
		c.create(storagePath+"/csidrivers", "metadata: {name: "+hollowDriver+"}\nspec: {storageCapacity: true, attachRequired: false}")
		capacity("a", "2Gi")
		c.addClaim("large", "delayed", "5Gi", "")
		c.createPods(using("large"), "large")
		c.expectPending("large", "2 node(s) did not have enough free storage")
		capacity("b", "100Gi")
		time.Sleep(settled)
		c.expectNodes("b b")

		// More free space outweighs the pods that are on b already.
		c.addClaim("small", "delayed", "2Gi", "")
		c.createPods(using("small"), "small")
		c.expectNodes("b b b")
	})
}

func TestProvisionerAsksForAnotherNode(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.provisioner()
		c.node(fullNode, "4")
		c.addClaim("data", "delayed", "1Gi", "")
		c.createPods(using("data"), "db")
		c.expectPending("db", `provisioning failed for PVC "data"`)
		c.patch(nodesPath+"/"+fullNode, `{"spec": {"unschedulable": true}}`)
		c.node("a", "4")
		time.Sleep(11 * time.Second)
		c.expectNodes("a")
	})
}

func TestWaitForAProvisionerIsBoundedAndBlocksNobody(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("a", "4")
		c.class("absent", "absent.example.com", "")
		c.addClaim("data", "absent", "1Gi", "")
		c.createPods(using("data"), "db")
		c.createPods("", "web")
		c.expectNodes("- a")
		time.Sleep(10 * time.Minute)
		c.expectEvent("data", "ExternalProvisioning", "absent.example.com")
		c.expectEvent("db", "WaitingForVolume", `"data"`)
		c.expectPending("db", `"data" was not bound within 10m0s`)
	})
}

func TestClaimLeavesADeletedNode(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		stop := c.node("a", "4")
		c.class("absent", "absent.example.com", "")
		c.addClaim("data", "absent", "1Gi", "")
		c.createPods(using("data"), "db")
		c.node("b", "4")
		stop()
		c.delete(nodesPath + "/a")
		time.Sleep(settled)
		c.expectContains(claimsPath+"/data", "metadata.annotations", "selected-node:b")
	})
}

func TestVolumeChoiceSurvivesFailedWrites(t *testing.T) {
	for name, f := range map[string]fault{
		"rejected": {reject: http.StatusInternalServerError},
		"lost":     {loseResponse: http.StatusGatewayTimeout},
		"repeated": {loseResponse: http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			withVolumes(t, func(c *cluster) {
				c.addVolume("disks", "disks", "1Gi", onNode("a"))
				for _, class := range []string{"disks", "delayed"} {
					c.addClaim(class, class, "1Gi", "")
					c.master.injectOnce(http.MethodPut, "/"+class, f)
					c.createPods(using(class), class)
					c.expect(podsPath+"/"+class, "status.phase", "Running")
					c.expectBinding(class, "")
				}
			})
		})
	}
}

func TestVolumeZone(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.addVolume("v", "", "1Gi", "")
		c.addClaim("data", "", "1Gi", "")
		c.patch(volumesPath+"/v", `{"metadata": {"labels": {"failure-domain.beta.kubernetes.io/zone": "north__east"}}}`)
		zone := func(node, zone string) {
			c.patch(nodesPath+"/"+node, `{"metadata": {"labels": {"topology.kubernetes.io/zone": "`+zone+`"}}}`)
			time.Sleep(settled)
		}
		zone("a", "west")
		zone("b", "west")
		c.createPods(using("data"), "db")
		c.expectPending("db", "2 node(s) had no available volume zone")
		zone("b", "east")
		c.expectNodes("b")
	})
}

func TestNodeVolumeLimits(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.create(storagePath+"/csidrivers", "metadata: {name: "+hollowDriver+"}\nspec: {preventPodSchedulingIfMissing: true, attachRequired: false}")
		c.addClaim("x", "instant", "1Gi", "")
		c.addClaim("z", "delayed", "1Gi", "")
		c.createPods(using("x"), "x1", "x2")
		c.expectPending("x1", "2 "+hollowDriver+" CSI driver is not installed on the node")
		c.create(storagePath+"/csinodes", "metadata: {name: a}\nspec: {drivers: [{name: "+hollowDriver+", nodeID: a, allocatable: {count: 1}}]}")
		time.Sleep(settled)
		c.createPods(using("z"), "z")
		c.expectNodes("- a a")
		c.expectPending("z", "1 node(s) exceed max volume count")
		c.finish("x1")
		c.finish("x2")
		c.expectNodes("a a a")
	})
}

func TestReadWriteOncePod(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.priorities()
		c.create(claimsPath, strings.Replace(claimManifest("data", "instant", "1Gi", ""), "ReadWriteOnce", "ReadWriteOncePod", 1))
		c.createPods(using("data"), "first")
		c.createPods(using("data"), "second")
		c.expectPending("second", "2 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use")
		c.createPods("priorityClassName: p1, "+using("data"), "urgent")
		c.holds(podsPath, "second", "urgent")
		c.expect(podsPath+"/urgent", "status.phase", "Running")
		c.expectPending("second", "ReadWriteOncePod")
		c.finish("urgent")
		time.Sleep(10 * time.Second)
		c.expect(podsPath+"/second", "status.phase", "Running")
	})
}

// The copy may be possible only on another node, and a new volume would tie the pod to this one.
func TestClaimWithDataSourceIsProvisionedFirst(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("a", "4")
		c.class("absent", "absent.example.com", "")
		c.addClaim("new", "absent", "1Gi", "")
		c.addClaim("copy", "absent", "1Gi", "dataSource: {kind: PersistentVolumeClaim, name: source},")
		c.createPods(using("new", "copy"), "db")
		time.Sleep(settled)
		for name, want := range map[string]string{"new": "", "copy": "a"} {
			claim, err := c.CoreV1().PersistentVolumeClaims("default").Get(t.Context(), name, metav1.GetOptions{})
			if got := claim.Annotations["volume.kubernetes.io/selected-node"]; err != nil || got != want {
				t.Errorf("claim %s has the node %q, want %q (%v)", name, got, want, err)
			}
		}
	})
}

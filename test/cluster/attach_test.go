package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const (
	attachmentsPath = "/apis/storage.k8s.io/v1/volumeattachments"
	diskName        = "kubernetes.io/csi/example.com^disk"
	usesDisk        = "volumes: [{name: v, persistentVolumeClaim: {claimName: disk}}],"
)

// csiClaim creates a claim and a volume of the driver example.com, and waits until they are bound.
func (c *cluster) csiClaim(name, accessMode string) {
	c.t.Helper()
	c.boundClaim(name, accessMode, "csi: {driver: example.com, volumeHandle: "+name+"}")
}

func (c *cluster) boundClaim(name, accessMode, source string) {
	c.t.Helper()
	head := fmt.Sprintf("metadata: {name: %s}\nspec: {storageClassName: static, accessModes: [%s], ", name, accessMode)
	c.create("/api/v1/persistentvolumes", head+"capacity: {storage: 1Gi}, "+source+"}")
	c.create(claimsPath, head+"resources: {requests: {storage: 1Gi}}, volumeName: "+name+"}")
	c.await("claim "+name+" is bound", func() (bool, any) { return c.field(claimsPath+"/"+name, "status.phase") == "Bound", nil })
}

func (c *cluster) attachments() []storagev1.VolumeAttachment {
	c.t.Helper()
	list, err := c.StorageV1().VolumeAttachments().List(c.ctx, metav1.ListOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	return list.Items
}

// attacher does one round of an external-attacher's work. It may lose a race with the controller.
func (c *cluster) attacher() {
	for _, a := range c.attachments() {
		api, finalizers := c.StorageV1().VolumeAttachments(), `["external-attacher/example-com"]`
		if a.DeletionTimestamp != nil {
			finalizers = "null"
		}
		_, err := api.Patch(c.ctx, a.Name, types.MergePatchType,
			fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"finalizers":%s}}`, a.ResourceVersion, finalizers), metav1.PatchOptions{})
		if err == nil && a.DeletionTimestamp == nil {
			_, err = api.Patch(c.ctx, a.Name, types.MergePatchType, []byte(`{"status":{"attached":true,"attachError":null}}`), metav1.PatchOptions{}, "status")
		}
		c.report("attacher", err)
	}
}

// setInUse reports the disk as in use on a node, or not, as a kubelet does.
func (c *cluster) setInUse(node string, inUse bool) {
	c.t.Helper()
	c.patch(nodesPath+"/"+node+"/status", `{"status":{"volumesInUse":`+map[bool]string{true: `["` + diskName + `"]`, false: "null"}[inUse]+`}}`)
}

func (c *cluster) reportsDisk(node string) bool {
	return strings.Contains(c.field(nodesPath+"/"+node, "status.volumesAttached"), diskName)
}

// diskIs lets a second pass and checks the attachments: their nodes, each followed by "+" if the
// node's status reports the disk, and by "-" if it is being detached.
func (c *cluster) diskIs(want string) {
	c.t.Helper()
	time.Sleep(time.Second)
	var all []string
	for _, a := range c.attachments() {
		word := a.Spec.NodeName
		if c.reportsDisk(word) {
			word += "+"
		}
		if a.DeletionTimestamp != nil {
			word += "-"
		}
		all = append(all, word)
	}
	slices.Sort(all)
	if got := strings.Join(all, " "); got != want {
		c.t.Fatalf("the attachments are %q, want %q", got, want)
	}
}

// told checks that an object in the default namespace has an event with this reason and text.
func (c *cluster) told(name, reason, text string) {
	c.t.Helper()
	var messages []string
	for _, e := range c.list("/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=" + name) {
		messages = append(messages, fmt.Sprint(e.Object["reason"], ": ", e.Object["message"]))
	}
	if !slices.ContainsFunc(messages, func(m string) bool { return strings.HasPrefix(m, reason+": ") && strings.Contains(m, text) }) {
		c.t.Errorf("%s has no event %s with %q, only:\n%s", name, reason, text, strings.Join(messages, "\n"))
	}
}

// mountedOnOne starts the nodes one and two, and the pod first with the disk mounted on one.
func (c *cluster) mountedOnOne(accessMode string) (cutOne func()) {
	c.t.Helper()
	cutOne = c.node("one", "4")
	c.node("two", "4")
	c.csiClaim("disk", accessMode)
	c.create(podsPath, barePod("first", "one", usesDisk))
	c.diskIs("one")
	c.setInUse("one", true)
	c.attacher()
	c.diskIs("one+")
	return cutOne
}

func TestVolumeMovesAfterItIsUnmounted(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.mountedOnOne("ReadWriteOnce")
		c.told("first", "SuccessfulAttachVolume", "disk")
		c.create(podsPath, barePod("second", "two", usesDisk))
		c.diskIs("one+")
		c.told("second", "FailedAttachVolume", `Multi-Attach error for volume "disk": waiting for detach from another node: it is already used by pod(s) first`)

		c.delete(podsPath + "/first")
		time.Sleep(10 * time.Minute) // a ready node has as long as it takes
		c.diskIs("one+")
		c.told("second", "FailedAttachVolume", "one has not unmounted it yet")
		c.setInUse("one", false)
		c.diskIs("one-")
		c.patch(attachmentsPath+"/"+c.attachments()[0].Name+"/status", `{"status":{"detachError":{"message":"array offline"}}}`)
		c.diskIs("one-")
		c.told("second", "FailedAttachVolume", "detaching it from one fails: array offline")
		c.attacher()
		c.diskIs("two")
		c.attacher()
		c.diskIs("two+")

		// The controller replaces an attachment that somebody deletes, and frees that of a finished pod.
		c.delete(attachmentsPath + "/" + c.attachments()[0].Name)
		c.diskIs("two-")
		c.attacher()
		c.diskIs("two")
		c.patch(podsPath+"/second/status", `{"status":{"phase":"Succeeded"}}`)
		c.diskIs("")
	})
}

func TestSharedVolumeIsAttachedToSeveralNodes(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.mountedOnOne("ReadWriteMany")
		c.create(podsPath, barePod("second", "two", usesDisk))
		c.diskIs("one+ two")
	})
}

func TestAttachFailuresAreEvents(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.csiClaim("disk", "ReadWriteOnce")
		c.create(podsPath, barePod("first", "one", usesDisk))
		time.Sleep(150 * time.Second)
		c.told("first", "FailedAttachVolume", "timed out waiting for the attacher of driver example.com")
		c.patch(attachmentsPath+"/"+c.attachments()[0].Name+"/status", `{"status":{"attachError":{"message":"no free slot"}}}`)
		c.diskIs("one")
		c.told("first", "FailedAttachVolume", "no free slot")

		c.create("/apis/storage.k8s.io/v1/csidrivers", "metadata: {name: example.com}\nspec: {attachRequired: false}")
		c.diskIs("")
	})
}

func TestVolumeLeavesADeadNode(t *testing.T) {
	for name, test := range map[string]func(*cluster){
		"after six minutes with one leader": func(c *cluster) {
			time.Sleep(3 * time.Minute)
			c.master.stop()
			c.master.start()
			time.Sleep(350 * time.Second)
			c.diskIs("one+")
			time.Sleep(30 * time.Second)
		},
		"after six minutes if the node is deleted": func(c *cluster) {
			c.delete(nodesPath + "/one")
			time.Sleep(350 * time.Second)
			c.diskIs("one")
			time.Sleep(30 * time.Second)
		},
		"at once if it is out of service": func(c *cluster) {
			c.diskIs("one+")
			c.patch(nodesPath+"/one", outOfServiceTaint)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *cluster) {
				c.mountedOnOne("ReadWriteOnce")()
				time.Sleep(time.Minute)
				c.do(c.CoreV1().RESTClient().Delete().AbsPath(podsPath, "first").Param("gracePeriodSeconds", "0"))
				c.create(podsPath, barePod("second", "two", usesDisk))
				test(c)
				c.diskIs("one-")
				c.attacher()
				c.diskIs("two")
			})
		})
	}
}

// The taint alone frees a volume: it evicts the pod, which the pod garbage collector then removes.
func TestOutOfServiceNodeReleasesItsVolumes(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		cut := c.mountedOnOne("ReadWriteOnce")
		c.patch(podsPath+"/first/status", `{"status":{"containerStatuses":[{"name":"c","image":"i","state":{"running":{}}}]}}`)
		cut()
		time.Sleep(15 * time.Minute) // the pod is evicted, but may still be running
		c.diskIs("one+")
		c.patch(nodesPath+"/one", outOfServiceTaint)
		time.Sleep(20 * time.Second)
		c.diskIs("one-")
	})
}

func TestStaleCachesDoNotEndangerAVolume(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.mountedOnOne("ReadWriteOnce")
		c.setInUse("one", false)
		time.Sleep(time.Second)
		resume := c.master.stall("nodes")
		c.setInUse("one", true)
		c.delete(podsPath + "/first")
		c.diskIs("one+")
		resume()
		c.setInUse("one", false)
		time.Sleep(5 * time.Second)
		c.attacher()
		c.diskIs("")

		resume = c.master.stall("volumeattachments")
		defer resume()
		c.master.injectOnce(http.MethodPost, "/volumeattachments", fault{loseResponse: http.StatusGatewayTimeout})
		c.create(podsPath, barePod("second", "two", usesDisk))
		c.diskIs("two")
		c.create(podsPath, barePod("third", "one", usesDisk))
		c.diskIs("two")
	})
}

// Pods come and go on two nodes under the faults of TestFaults. The test plays the attacher and the
// kubelets' part of the protocol.
func TestAttachUnderFaults(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { newScenario(t, seed).moveDisk() })
		})
	}
}

func (s *scenario) moveDisk() {
	nodes, mounted, mounts := []string{"one", "two"}, map[string]bool{}, 0
	for _, node := range nodes {
		s.node(node, "4")
	}
	s.csiClaim("disk", string(corev1.ReadWriteOnce))
	kubelet := func(node string) {
		needed := s.uid(podsPath+"/"+node) != ""
		s.setInUse(node, needed)
		if !mounted[node] && needed && s.reportsDisk(node) {
			mounted[node] = true
			mounts++
		}
		mounted[node] = mounted[node] && needed
	}
	check := func() {
		all := s.attachments()
		if len(all) > 1 {
			s.t.Errorf("the disk is attached to %s and %s", all[0].Spec.NodeName, all[1].Spec.NodeName)
		}
		for node, is := range mounted {
			if is && (len(all) == 0 || all[0].Spec.NodeName != node || all[0].DeletionTimestamp != nil || !all[0].Status.Attached) {
				s.t.Errorf("the disk is mounted on %s, but its attachments are %v", node, all)
			}
		}
	}
	faults := s.newFaults()
	faults.episodes = append(faults.episodes, func() func() {
		resource := pick(s, "nodes", "pods", "volumeattachments")
		a, b := s.masters[0].stall(resource), s.masters[1].stall(resource)
		return func() { a(); b() }
	})
	for end := time.Now().Add(4 * time.Minute); time.Now().Before(end) && !s.t.Failed(); time.Sleep(s.duration(time.Second)) {
		faults.step()
		switch node := pick(s, nodes...); s.rand.IntN(8) {
		case 0:
			if !s.try(http.MethodDelete, podsPath+"/"+node, "") {
				s.try(http.MethodPost, podsPath, barePod(node, node, usesDisk))
			}
		case 1, 2, 3:
			s.attacher()
		default:
			kubelet(node)
		}
		check()
	}
	faults.stop()
	s.try(http.MethodDelete, podsPath+"/one", "")
	for end := time.Now().Add(convergenceTime); !mounted["two"] && !s.t.Failed(); time.Sleep(5 * time.Second) {
		s.try(http.MethodPost, podsPath, barePod("two", "two", usesDisk))
		s.attacher()
		kubelet("one")
		kubelet("two")
		check()
		if time.Now().After(end) {
			s.t.Fatalf("the disk does not reach node two; attachments: %v", s.attachments())
		}
	}
	s.logf("the disk was mounted %d times", mounts)
}

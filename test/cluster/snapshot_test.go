package cluster

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	snapshotsPath       = "/apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots"
	contentsPath        = "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents"
	snapshotClassesPath = "/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses"

	snapshotPrefix  = "snapshot.storage.kubernetes.io/"
	claimProtection = snapshotPrefix + "pvc-as-source-protection"
)

func (c *cluster) installSnapshotAPI() {
	c.t.Helper()
	manifests, err := os.ReadFile("../../bootstrap/internal/addon/snapshots.yaml")
	if err != nil {
		c.t.Fatal(err)
	}
	for manifest := range strings.SplitSeq(string(manifests), "\n---\n") {
		if strings.Contains(manifest, "kind: CustomResourceDefinition") {
			c.create(definitionsPath, manifest)
		}
	}
	time.Sleep(10 * time.Second)
}

// simulateSnapshots runs test with the snapshot API, a default class, and the bound claim disk.
func simulateSnapshots(t *testing.T, test func(*testing.T, *cluster)) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.installSnapshotAPI()
		c.snapshotClass("standard", "example.com", true, `csi.storage.k8s.io/snapshotter-secret-name: "${volumesnapshot.name}", csi.storage.k8s.io/snapshotter-secret-namespace: keys`)
		c.csiClaim("disk", "ReadWriteOnce")
		test(t, c)
	})
}

func (c *cluster) snapshotClass(name, driver string, isDefault bool, parameters string) {
	c.t.Helper()
	c.create(snapshotClassesPath, fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotClass, driver: %s, deletionPolicy: Delete,
metadata: {name: %s, annotations: {%sis-default-class: "%t"}}, parameters: {%s}}`, driver, name, snapshotPrefix, isDefault, parameters))
}

// snapshot creates a snapshot, lets a second pass, and returns its path and that of its dynamic content.
func (c *cluster) snapshot(name, spec string) (snapshot, content string) {
	c.t.Helper()
	c.create(snapshotsPath, fmt.Sprintf("apiVersion: snapshot.storage.k8s.io/v1\nkind: VolumeSnapshot\nmetadata: {name: %s}\nspec: {%s}", name, spec))
	time.Sleep(time.Second)
	return snapshotsPath + "/" + name, contentsPath + "/snapcontent-" + c.uid(snapshotsPath+"/"+name)
}

func ofClaim(name string) string { return "source: {persistentVolumeClaimName: " + name + "}" }

// snapshotter does one round of a csi-snapshotter's work, and lets a second pass.
func (c *cluster) snapshotter() {
	c.t.Helper()
	for _, content := range c.list(contentsPath) {
		switch path := contentsPath + "/" + content.GetName(); {
		case content.GetDeletionTimestamp() == nil:
			c.patch(path+"/status", `{"status":{"snapshotHandle":"h","readyToUse":true,"restoreSize":1073741824,"creationTime":1700000000123456789,"error":null}}`)
		case content.GetAnnotations()[snapshotPrefix+"volumesnapshot-being-deleted"] != "":
			c.patch(path, `{"metadata":{"finalizers":null}}`)
		}
	}
	time.Sleep(time.Second)
}

func (c *cluster) remains(path string, want bool) {
	c.t.Helper()
	time.Sleep(time.Second)
	if got := c.get(path) != nil; got != want {
		c.t.Fatalf("%s exists: %v, want %v", path, got, want)
	}
}

func TestSnapshotLifecycle(t *testing.T) {
	simulateSnapshots(t, func(t *testing.T, c *cluster) {
		snapshot, content := c.snapshot("nightly", ofClaim("disk"))
		c.expect(snapshot, "spec.volumeSnapshotClassName", "standard")
		c.expect(snapshot, "status.readyToUse", "false")
		c.expect(content, "spec.source.volumeHandle", "disk")
		c.expect(content, "spec.sourceVolumeMode", "Filesystem")
		c.expect(content, "spec.volumeSnapshotRef.uid", c.uid(snapshot))
		c.expect(content, "metadata.annotations", fmt.Sprintf("map[%sdeletion-secret-name:nightly %[1]sdeletion-secret-namespace:keys]", snapshotPrefix))

		c.delete(claimsPath + "/disk")
		c.patch(content+"/status", `{"status":{"error":{"message":"pool is full"}}}`)
		c.remains(claimsPath+"/disk", true)
		c.expect(snapshot, "status.error.message", "pool is full")
		c.told("nightly", "SnapshotCreationFailed", "pool is full")
		c.patch(content+"/status", `{"status":{"creationTime":1700000000123456789,"error":null}}`)
		c.remains(claimsPath+"/disk", true)
		c.told("nightly", "SnapshotCreated", "example.com")
		c.snapshotter()
		c.remains(claimsPath+"/disk", false)
		c.expect(snapshot, "status", "map[boundVolumeSnapshotContentName:snapcontent-"+c.uid(snapshot)+" creationTime:2023-11-14T22:13:20Z readyToUse:true restoreSize:1Gi]")
		c.told("nightly", "SnapshotReady", "")

		// The cache does not show the claim that restores the snapshot.
		resume := c.master.stall("persistentvolumeclaims")
		c.create(claimsPath, `
metadata: {name: restored}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}},
  dataSourceRef: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: nightly}}`)
		c.delete(snapshot)
		c.remains(snapshot, true)
		c.expect(content, "metadata.deletionTimestamp", "")
		c.told("nightly", "SnapshotDeletePending", "restored")
		resume()
		c.delete(claimsPath + "/restored")
		c.remains(snapshot, true) // until the driver has deleted the data
		c.snapshotter()
		c.remains(content, false)
		c.remains(snapshot, false)
	})
}

func TestRetainedAndPreProvisionedSnapshots(t *testing.T) {
	simulateSnapshots(t, func(t *testing.T, c *cluster) {
		snapshot, content := c.snapshot("kept", ofClaim("disk"))
		c.snapshotter()
		c.patch(content, `{"spec":{"deletionPolicy":"Retain"}}`)
		c.delete(snapshot)
		c.remains(snapshot, false)
		c.expect(content, "metadata.deletionTimestamp", "")

		c.snapshot("kept", "source: {volumeSnapshotContentName: "+strings.TrimPrefix(content, contentsPath+"/")+"}")
		c.told("kept", "SnapshotContentMismatch", "provisioned dynamically")
		c.delete(content)
		c.snapshotter()
		c.remains(content, false)

		const imported = contentsPath + "/imported"
		snapshot, _ = c.snapshot("owner", "volumeSnapshotClassName: standard, source: {volumeSnapshotContentName: imported}")
		c.told("owner", "SnapshotContentMissing", "imported")
		c.create(contentsPath, `
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotContent
metadata: {name: imported}
spec: {driver: example.com, deletionPolicy: Delete, source: {snapshotHandle: h}, volumeSnapshotRef: {namespace: default, name: owner}}`)
		other, _ := c.snapshot("other", "source: {volumeSnapshotContentName: imported}")
		c.snapshotter()
		c.expect(snapshot, "status.readyToUse", "true")
		c.expect(snapshot, "status.error", "")
		c.expect(imported, "spec.volumeSnapshotRef.uid", c.uid(snapshot))
		c.expect(imported, "spec.volumeSnapshotClassName", "standard")
		c.expect(other, "status.readyToUse", "false")
		c.told("other", "SnapshotContentMisbound", "belongs to another snapshot")
		c.delete(other)
		c.remains(other, false)
		c.expect(imported, "metadata.deletionTimestamp", "")
		c.delete(snapshot)
		c.remains(imported, true)
		c.snapshotter()
		c.remains(imported, false)
	})
}

func TestSnapshotProblemsAreEvents(t *testing.T) {
	simulateSnapshots(t, func(t *testing.T, c *cluster) {
		c.boundClaim("path", "ReadWriteOnce", "hostPath: {path: /data}")
		c.boundClaim("foreign", "ReadWriteOnce", "csi: {driver: other.example.com, volumeHandle: h}")
		c.create(claimsPath, "metadata: {name: pending}\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}")
		c.snapshotClass("second", "example.com", true, "")
		c.snapshotClass("broken", "example.com", false, "csi.storage.k8s.io/snapshotter-secret-name: key")
		const failed = "SnapshotContentCreationFailed"
		for name, want := range map[string]struct{ spec, reason, text string }{
			"no-claim":     {ofClaim("later") + ", volumeSnapshotClassName: second", failed, `"later" does not exist`},
			"bad-name":     {ofClaim("a/b"), failed, `"a/b" does not exist`},
			"unbound":      {ofClaim("pending"), failed, "is not bound"},
			"not-csi":      {ofClaim("path"), failed, "not a CSI volume"},
			"no-default":   {ofClaim("foreign"), "SetDefaultSnapshotClassFailed", "has no default"},
			"two-defaults": {ofClaim("disk"), "SetDefaultSnapshotClassFailed", "(second, standard)"},
			"no-class":     {ofClaim("disk") + ", volumeSnapshotClassName: later", "GetSnapshotClassFailed", "later does not exist"},
			"wrong-driver": {ofClaim("foreign") + ", volumeSnapshotClassName: second", failed, "belongs to other.example.com"},
			"bad-secret":   {ofClaim("disk") + ", volumeSnapshotClassName: broken", failed, "snapshotter-secret-namespace"},
		} {
			snapshot, _ := c.snapshot(name, want.spec)
			c.told(name, want.reason, want.text)
			if got := c.field(snapshot, "status.error.message"); !strings.Contains(got, want.text) {
				t.Errorf("%s has the error %q, want %q", name, got, want.text)
			}
		}
		c.holds(contentsPath)

		c.csiClaim("later", "ReadWriteOnce")
		c.snapshotClass("later", "example.com", false, "")
		time.Sleep(time.Second)
		c.snapshotter()
		c.expect(snapshotsPath+"/no-claim", "status.readyToUse", "true")
		c.expect(snapshotsPath+"/no-class", "status.readyToUse", "true")

		// A lost content is reported, and not replaced by a snapshot of today's data.
		content := contentsPath + "/" + c.field(snapshotsPath+"/no-claim", "status.boundVolumeSnapshotContentName")
		c.delete(content)
		c.patch(content, `{"metadata":{"finalizers":null}}`)
		c.remains(content, false)
		c.expect(snapshotsPath+"/no-claim", "status.readyToUse", "false")
		c.told("no-claim", "SnapshotContentMissing", "")
	})
}

// Half of the controller's writes fail, before or after taking effect, and one cache is stale while
// snapshots are created and deleted. No content and no finalizer is left.
func TestSnapshotsLeakNothingUnderFaults(t *testing.T) {
	for _, stale := range []string{"volumesnapshots", "volumesnapshotcontents", "persistentvolumeclaims"} {
		t.Run(stale, func(t *testing.T) {
			simulateSnapshots(t, func(t *testing.T, c *cluster) {
				n := 0
				c.master.inject(func(r *http.Request) fault {
					if r.Method == http.MethodGet || !strings.Contains(r.URL.Path, "snapshot") && !strings.Contains(r.URL.Path, "claims") {
						return fault{}
					}
					n++
					return []fault{{reject: http.StatusInternalServerError}, {}, {loseResponse: reset}, {}}[n%4]
				})
				early, _ := c.snapshot("early", ofClaim("disk"))
				resume := c.master.stall(stale)
				late, _ := c.snapshot("late", ofClaim("disk"))
				if !slices.Contains(c.get(claimsPath+"/disk").GetFinalizers(), claimProtection) {
					t.Error("the claim is not protected")
				}
				c.delete(early)
				c.delete(late)
				time.Sleep(time.Second)
				c.snapshotter()
				resume()
				c.await("all is gone", func() (bool, any) {
					c.snapshotter()
					left := slices.Concat(c.names(snapshotsPath), c.names(contentsPath), c.get(claimsPath+"/disk").GetFinalizers())
					return slices.Equal(left, []string{"kubernetes.io/pvc-protection"}), left
				})
			})
		})
	}
}

func TestSnapshotControllerActsOnlyOnItsOwnCRDs(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		var requests atomic.Int32
		c.master.inject(func(r *http.Request) fault {
			if strings.Contains(r.URL.Path, "snapshot") {
				requests.Add(1)
			}
			return fault{}
		})
		c.master.stop()
		c.master.start()
		time.Sleep(2 * time.Minute)
		if n := requests.Load(); n > 0 {
			t.Errorf("%d requests for an API that is not installed", n)
		}

		c.installSnapshotAPI()
		c.snapshotClass("standard", "example.com", true, "")
		c.csiClaim("disk", "ReadWriteOnce")
		label := func(value string) {
			c.patch(definitionsPath+"/volumesnapshots.snapshot.storage.k8s.io", `{"metadata":{"labels":{"app.kubernetes.io/managed-by":"`+value+`"}}}`)
			time.Sleep(time.Second)
		}
		label("Helm")
		snapshot, content := c.snapshot("nightly", ofClaim("disk"))
		c.expect(snapshot, "metadata.finalizers", "")
		label("xebec")
		c.remains(content, true)

		// Deleting the CRDs takes the controller, which removes the finalizers.
		for _, name := range c.names(definitionsPath) {
			c.delete(definitionsPath + "/" + name)
			time.Sleep(time.Second)
		}
		c.snapshotter()
		c.holds(definitionsPath)
		c.await("the claim is released", func() (bool, any) {
			finalizers := c.get(claimsPath + "/disk").GetFinalizers()
			return !slices.Contains(finalizers, claimProtection), finalizers
		})
	})
}

package sidecar

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// write is a merge patch in YAML, or a deletion if that is empty. Without a node, the administrator
// sends it. refusal is a part of the expected error.
type write struct{ node, path, patch, refusal string }

func (c *cluster) try(writes []write) {
	c.Helper()
	for _, w := range writes {
		config := c.config
		if w.node != "" {
			config = c.as(w.node)
		}
		client := kubernetes.NewForConfigOrDie(config).CoreV1().RESTClient()
		request := client.Delete()
		if w.patch != "" {
			body, err := yaml.YAMLToJSON([]byte(w.patch))
			c.must(err)
			request = client.Patch(types.MergePatchType).Body(body)
		}
		c.expect(request.AbsPath(w.path), w.refusal, w)
	}
}

func (c *cluster) expect(r *rest.Request, refusal string, what any) {
	c.Helper()
	err := r.Do(c.Context()).Error()
	if refusal == "" && err != nil || refusal != "" && !(apierrors.IsForbidden(err) && strings.Contains(err.Error(), refusal)) {
		c.Errorf("%v: got %v, want the refusal %q", what, err, refusal)
	}
}

func TestDriverIsConfinedToItsVolumes(t *testing.T) {
	c := newCluster(t)
	local, err := c.api.StorageV1().StorageClasses().Get(t.Context(), "wait", metav1.GetOptions{})
	c.must(err)
	nfs, err := c.api.StorageV1().StorageClasses().Create(t.Context(), &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{Name: "nfs"}, Provisioner: driver.Name, AllowVolumeExpansion: new(true),
		Parameters: map[string]string{"type": "nfs", "server": "nas.test", "share": "/data/"}, MountOptions: []string{"vers=4"},
	}, metav1.CreateOptions{})
	c.must(err)
	create := func(node string, pv *corev1.PersistentVolume) *rest.Request {
		return kubernetes.NewForConfigOrDie(c.as(node)).CoreV1().RESTClient().Post().Resource("persistentvolumes").Body(pv)
	}
	provision := func(class *storagev1.StorageClass, place string, topology ...*csi.Topology) string {
		claim := c.claim(class.Name, class.Name, "a", "1Mi")
		name := VolumeName(claim.UID)
		pv := NewVolume(claim, class, &csi.Volume{VolumeId: name + place, CapacityBytes: 1 << 20, AccessibleTopology: topology}, "a")
		for _, change := range []string{
			"spec: {csi: {nodePublishSecretRef: {namespace: default, name: other}}}",
			"spec: {csi: {volumeHandle: 'other" + place + "'}}",
			"spec: {csi: {volumeHandle: '" + name + "@other.test:/data'}}",
			"spec: {csi: null, hostPath: {path: /data}}",
			"spec: {mountOptions: [port=1]}",
			"spec: {claimRef: null}",
			"spec: {claimRef: {uid: ''}}",
			"spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: k, operator: In, values: [b]}]}]}}}",
			"metadata: {name: other}",
			"metadata: {annotations: {volume.beta.kubernetes.io/mount-options: port=1}}",
		} {
			changed := pv.DeepCopy()
			c.must(yaml.Unmarshal([]byte(change), changed))
			c.expect(create("a", changed), "may only", change)
		}
		c.expect(create("b", pv), "has selected this node", "another node")
		c.expect(create("a", pv), "", "the selected node")
		c.bind(claim)
		return "/api/v1/persistentvolumes/" + name
	}
	onA, shared := provision(local, "@a", &csi.Topology{}), provision(nfs, "@nas.test:/data")
	c.claim("unscheduled", "wait", "", "1Mi")
	c.claim("taken", "now", "a", "1Mi")
	const (
		claims    = "/api/v1/namespaces/default/persistentvolumeclaims/"
		selectB   = "metadata: {annotations: {volume.kubernetes.io/selected-node: b}}"
		request   = "spec: {resources: {requests: {storage: 2Mi}}}"
		grow      = "spec: {capacity: {storage: 2Mi}}"
		grown     = "status: {capacity: {storage: 2Mi}, allocatedResources: {storage: 2Mi}}"
		unprotect = "metadata: {finalizers: [kubernetes.io/pv-protection]}"
	)
	c.try([]write{
		{"b", claims + "unscheduled", selectB, "immediate binding"},
		{"b", claims + "taken", selectB, "has no node"},
		{"a", claims + "taken", "spec: {volumeName: other}", "selected node"},
		{"b", onA, grow, "its own node"},
		{"a", onA, "", "released volume"},
		{"a", onA, "spec: {claimRef: {name: taken}}", "capacity of a volume"},
		{"b", shared, "", "released volume"},
		{"b", shared, "spec: {mountOptions: [port=1]}", "capacity of a volume"},
		{"b", shared, "metadata: {ownerReferences: [{apiVersion: v1, kind: Node, name: x, uid: x}]}", "capacity of a volume"},
		{"b", shared, unprotect, "no longer in use"},
		{"b", shared, grow, "its claim requests"},
		{"b", claims + "nfs/status", grown, "awaits expansion"},

		{"", claims + "nfs", request, ""},
		{"", claims + "wait", request, ""},
		{"b", claims + "wait/status", grown, "its own node"},
		{"b", claims + "nfs/status", "status: {allocatedResources: {storage: 1Ti}}", "claim requests"},
		{"b", claims + "nfs/status", "status: {phase: Lost, allocatedResources: {storage: 2Mi}}", "can only update"},
		{"b", shared, grow, ""},
		{"b", claims + "nfs/status", grown, ""},

		{"", shared + "/status", "status: {phase: Released}", ""},
		{"b", shared, "", ""},
		{"b", shared, unprotect, ""},
	})
}

func TestDriverIsConfinedToItsSnapshotsAndCapacities(t *testing.T) {
	c := newCluster(t)
	text, err := os.ReadFile("../../../../bootstrap/internal/addon/snapshots.yaml")
	c.must(err)
	crds, err := manifest.Parse(text)
	c.must(err)
	for _, crd := range crds {
		_, err := manifest.Client(dynamic.NewForConfigOrDie(c.config), crd).Create(t.Context(), crd, metav1.CreateOptions{})
		c.must(err)
	}
	admin, err := newClients(c.config, 0)
	c.must(err)
	c.addNode("a")
	pv := c.awaitVolume(c.claim("data", "wait", "a", "1Mi"))
	contents, capacityName := admin.snapshots.VolumeSnapshotContents(), volumeid.CapacityName("a", "wait")
	waittest.Retry(t, func(ctx context.Context) error {
		_, err := contents.Create(ctx, &snapshotv1.VolumeSnapshotContent{ObjectMeta: metav1.ObjectMeta{Name: "s"}, Spec: snapshotv1.VolumeSnapshotContentSpec{
			Driver: driver.Name, DeletionPolicy: snapshotv1.VolumeSnapshotContentDelete,
			Source:            snapshotv1.VolumeSnapshotContentSource{VolumeHandle: &pv.Spec.CSI.VolumeHandle},
			VolumeSnapshotRef: corev1.ObjectReference{Namespace: "default", Name: "s", UID: "1"},
		}}, metav1.CreateOptions{})
		return err
	})
	waittest.Retry(t, func(ctx context.Context) error {
		if content, err := contents.Get(ctx, "s", metav1.GetOptions{}); err != nil || !isReady(content) {
			return fmt.Errorf("the content is %+v: %v", content, err)
		}
		_, err := c.api.StorageV1().CSIStorageCapacities("kube-system").Get(ctx, capacityName, metav1.GetOptions{})
		return err
	})
	content := "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents/s"
	capacity := "/apis/storage.k8s.io/v1/namespaces/kube-system/csistoragecapacities/" + capacityName
	c.try([]write{
		{"b", content + "/status", "status: {readyToUse: false}", "its own node"},
		{"a", content + "/status", "status: {snapshotHandle: other@b}", "was asked for"},
		{"a", content, "spec: {deletionPolicy: Retain}", "status of a snapshot"},
		{"a", content, "metadata: {annotations: {" + allowModeChange + ": 'true'}}", "status of a snapshot"},
		{"a", content, "metadata: {finalizers: null}", ""},
		{"b", capacity, "capacity: 0", "its own node"},
		{"b", capacity, "metadata: {labels: {volumes.xebec.io/node: b}}", "its own node"},
		{"b", capacity, "", "its own node"},
	})
}

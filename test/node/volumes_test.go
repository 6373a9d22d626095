package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/testing/csitest"
)

// bind creates a claim and a PersistentVolume of the same name, bound to each other.
func (m *machine) bind(t *testing.T, name, spec string) {
	t.Helper()
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if err := yaml.UnmarshalStrict([]byte(`{capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], `+spec+`}`), &pv.Spec); err != nil {
		t.Fatal(err)
	}
	claims := m.api.CoreV1().PersistentVolumeClaims("default")
	claim, err := claims.Create(t.Context(), &corev1.PersistentVolumeClaim{ObjectMeta: pv.ObjectMeta, Spec: corev1.PersistentVolumeClaimSpec{
		AccessModes: pv.Spec.AccessModes, VolumeName: name, VolumeMode: pv.Spec.VolumeMode, Resources: corev1.VolumeResourceRequirements{Requests: pv.Spec.Capacity},
	}}, metav1.CreateOptions{})
	if err == nil {
		pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: name, UID: claim.UID}
		_, err = m.api.CoreV1().PersistentVolumes().Create(t.Context(), pv, metav1.CreateOptions{})
	}
	if err == nil {
		claim.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: pv.Spec.Capacity}
		_, err = claims.UpdateStatus(t.Context(), claim, metav1.UpdateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) waitForVolumeEvent(t *testing.T, reason, text string) {
	t.Helper()
	waitFor(t, "an event says: "+text, func() (bool, error) {
		events, err := m.api.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=" + reason})
		return strings.Contains(fmt.Sprint(events), text), err
	})
}

func persistentVolumes(t *testing.T, m *machine, restartKubelet func(meanwhile func())) {
	driver := &csitest.Driver{Dir: filepath.Join(m.dir, "csi"), Capabilities: []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
	}}
	_, err := m.api.StorageV1().CSIDrivers().Create(t.Context(), &storagev1.CSIDriver{
		ObjectMeta: metav1.ObjectMeta{Name: csitest.Name},
		Spec:       storagev1.CSIDriverSpec{AttachRequired: new(false), FSGroupPolicy: new(storagev1.FileFSGroupPolicy)},
	}, metav1.CreateOptions{})
	local := filepath.Join(m.dir, "local")
	raw := filepath.Join(m.dir, "raw") // like /dev/null, but only its owner can open it
	if err := errors.Join(err, os.Mkdir(local, 0o755), unix.Mknod(raw, unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3)))); err != nil {
		t.Fatal(err)
	}
	m.bind(t, "data", `csi: {driver: `+csitest.Name+`, volumeHandle: data}`)
	m.bind(t, "raw", `csi: {driver: `+csitest.Name+`, volumeHandle: `+raw+`}, volumeMode: Block`)
	m.bind(t, "local", `local: {path: `+local+`}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [
		{key: `+csitest.Name+`/zone, operator: In, values: [a]}]}]}}`)
	create := func(name string) *corev1.Pod {
		return m.create(t, `
metadata: {name: `+name+`}
spec:
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: data}}
  - {name: raw, persistentVolumeClaim: {claimName: raw}}
  - {name: local, persistentVolumeClaim: {claimName: local}}
  containers:
  - name: a
    args: [append, /data/runs, x, write, /local/file, kept, cat, /dev/raw, await, /data/go, "on", once, /data/crashed, "1", catch]
    volumeMounts: [{name: data, mountPath: /data, subPath: sub}, {name: local, mountPath: /local}]
    volumeDevices: [{name: raw, devicePath: /dev/raw}]`)
	}
	data := filepath.Join(driver.Dir, "data", "sub")
	has := func(path, want string) {
		t.Helper()
		waitFor(t, path+" has "+want, func() (bool, error) {
			text, err := os.ReadFile(path)
			return string(text) == want, errOr(err, errors.New(string(text)))
		})
	}

	first := create("stateful-1")
	m.waitForVolumeEvent(t, "FailedMount", "not found in the list of registered CSI drivers")
	driver.Serve(t, filepath.Join(m.dir, "kubelet", "plugins_registry", "csi.sock"))
	m.waitForPod(t, first.Name, running)
	waitFor(t, "the summary has the claim", func() (bool, error) {
		text, err := m.fromKubelet(t.Context(), "stats/summary")
		return strings.Contains(text, `"pvcRef":{"name":"data"`), errOr(err, errors.New(text))
	})

	// The container restarts without the masters and without a call to the driver.
	driver.Calls()
	m.api.cable.unplug()
	plug := sync.OnceFunc(m.api.cable.plug)
	defer plug()
	if err := os.WriteFile(filepath.Join(data, "go"), []byte("on"), 0o644); err != nil {
		t.Fatal(err)
	}
	has(filepath.Join(data, "runs"), "xx")
	if calls := driver.Calls(); calls != "" {
		t.Errorf("the restart of the container called %s", calls)
	}
	plug()

	// A new kubelet unmounts the volumes of a pod that was deleted meanwhile.
	restartKubelet(func() { m.remove(t, first.Name, 0) })
	waitFor(t, "the first pod's directory is removed", func() (bool, error) {
		_, err := os.Stat(filepath.Join(m.dir, "kubelet", "pods", string(first.UID)))
		return os.IsNotExist(err), err
	})
	if calls := driver.Calls(); strings.Count(calls, "Unpublish") != 2 || strings.Count(calls, "Unstage") != 2 {
		t.Errorf("the removal of the pod called %s", calls)
	}

	// A pod stays in the API until its volumes are unpublished, but it reports that it has stopped.
	second := create("stateful-2")
	has(filepath.Join(data, "runs"), "xxx")
	driver.On("Unpublish", func(context.Context, any, func() error) error {
		return status.Error(codes.Internal, "the disk is stuck")
	})
	if err := m.api.CoreV1().Pods("default").Delete(t.Context(), second.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	m.waitForVolumeEvent(t, "FailedUnmount", "the disk is stuck")
	m.waitForPod(t, second.Name, func(p *corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning })
	driver.On("Unpublish", nil)
	m.remove(t, second.Name, 1)
	has(filepath.Join(data, "runs"), "xxx")
	has(filepath.Join(local, "file"), "kept")
}

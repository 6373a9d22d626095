package persistent

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/testing/csitest"
	"github.com/xebec-io/xebec/kubelet/internal/fsgroup"
)

func withGroup(pod *corev1.Pod, group int64) *corev1.Pod {
	pod.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: &group}
	return pod
}

func TestPublishRequest(t *testing.T) {
	f := start(t, noAttach+", podInfoOnMount: true, requiresRepublish: true, tokenRequests: [{audience: vault}], fsGroupPolicy: File, "+
		"volumeLifecycleModes: [Persistent, Ephemeral]",
		stages, spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP, spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER)
	if f == nil {
		return
	}
	f.ok(f.api.CoreV1().Secrets("default").Create(t.Context(), parse[corev1.Secret](f, `{metadata: {name: key}, stringData: {k: v}}`), metav1.CreateOptions{}))
	_, _ = f.api.CoreV1().ServiceAccounts("default").Create(t.Context(), parse[corev1.ServiceAccount](f, `{metadata: {name: default}}`), metav1.CreateOptions{})
	f.bind("pv", `mountOptions: [noatime], csi: {driver: `+csitest.Name+`, volumeHandle: pv, fsType: xfs, volumeAttributes: {a: b},
		nodeStageSecretRef: {namespace: default, name: key}}`)
	create := func(name, source string) *corev1.Pod {
		pod := withGroup(f.newPod(name, source), 7)
		pod.UID, pod.Spec.AutomountServiceAccountToken = "", new(false)
		pod, err := f.api.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{})
		f.must(err)
		f.must(f.up(pod))
		return pod
	}

	pod := create("a", "pv")
	stage, r := f.driver.Last("Stage").(*spec.NodeStageVolumeRequest), f.driver.Last("Publish").(*spec.NodePublishVolumeRequest)
	var tokens map[string]authv1.TokenRequestStatus
	f.must(json.Unmarshal([]byte(r.VolumeContext[contextPrefix+"serviceAccount.tokens"]), &tokens))
	m := r.VolumeCapability.GetMount()
	if stage.Secrets["k"] != "v" || len(stage.VolumeContext) != 1 || len(r.Secrets) != 0 || tokens["vault"].Token == "" ||
		r.VolumeContext["a"] != "b" || r.VolumeContext[contextPrefix+"pod.uid"] != string(pod.UID) || r.VolumeContext[contextPrefix+"ephemeral"] != "false" ||
		m.FsType != "xfs" || m.MountFlags[0] != "noatime" || m.VolumeMountGroup != "7" ||
		r.VolumeCapability.AccessMode.Mode != spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER {
		t.Errorf("requests: %v, %v", stage, r)
	}
	if fsgroup.Matches(f.path(pod), 7) {
		t.Error("the kubelet applied the fsGroup, which is this driver's job")
	}
	f.Refresh(t.Context(), pod, "v")
	f.called("Stage Publish")
	v, _ := f.lookUp(pod.UID, "v")
	f.update(&v, func(p *progress) { p.published = time.Now().Add(-republishInterval) })
	f.Refresh(t.Context(), pod, "v")
	f.called("Publish")

	inline := create("b", "csi: {driver: "+csitest.Name+", readOnly: true, nodePublishSecretRef: {name: key}}")
	r = f.driver.Last("Publish").(*spec.NodePublishVolumeRequest)
	if !strings.HasPrefix(r.VolumeId, "csi-") || r.StagingTargetPath != "" || !r.Readonly || r.Secrets["k"] != "v" || r.VolumeContext[contextPrefix+"ephemeral"] != "true" {
		t.Errorf("inline: %v", r)
	}
	f.must(f.down(inline))
	f.called("Publish Unpublish")
}

func TestFSGroup(t *testing.T) {
	f := start(t, noAttach)
	if f == nil {
		return
	}
	const typed = "csi: {driver: " + csitest.Name + ", volumeHandle: HANDLE, fsType: ext4}"
	for name, c := range map[string]struct {
		spec string
		want bool
	}{"typed": {typed, true}, "untyped": {csiSource, false}, "shared": {typed + ", accessModes: [ReadWriteMany]", false}} {
		f.bind(name, c.spec)
		pod := withGroup(f.newPod(name, name), 7)
		if f.must(f.up(pod)); fsgroup.Matches(f.path(pod), 7) != c.want {
			t.Errorf("%s: the group was applied: %t", name, !c.want)
		}
	}
	inner := filepath.Join(f.driver.Dir, "typed", "inner")
	f.must(os.Mkdir(inner, 0o700))
	for _, policy := range []corev1.PodFSGroupChangePolicy{corev1.FSGroupChangeOnRootMismatch, corev1.FSGroupChangeAlways} {
		pod := withGroup(f.newPod(strings.ToLower(string(policy)), "typed"), 7)
		pod.Spec.SecurityContext.FSGroupChangePolicy = &policy
		if f.must(f.up(pod)); fsgroup.Matches(inner, 7) != (policy == corev1.FSGroupChangeAlways) {
			t.Errorf("the policy %s was not followed", policy)
		}
	}
}

const here = ", nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}"

func TestLocalDirectoryAndHostPath(t *testing.T) {
	f := start(t, noAttach)
	if f == nil {
		return
	}
	disk := filepath.Join(f.dir, "disk")
	f.bind("host", "hostPath: {path: "+disk+", type: DirectoryOrCreate}")
	f.bind("local", "local: {path: "+disk+"}"+here)
	host, writer := f.newPod("host", "host"), withGroup(f.newPod("writer", "local"), 7)
	other, reader := withGroup(f.newPod("other", "local"), 8), f.newPod("reader", "persistentVolumeClaim: {claimName: local, readOnly: true}")
	f.must(errors.Join(f.up(host), f.up(writer), f.up(other), f.up(reader)))
	if f.path(host) != disk || !fsgroup.Matches(disk, 7) || strings.Join(f.events, " ") != "AlreadyMountedVolume" {
		t.Errorf("hostPath at %s, events %q", f.path(host), f.events)
	}
	f.must(os.WriteFile(filepath.Join(f.path(writer), "file"), nil, 0o644))
	f.fails(os.Remove(filepath.Join(f.path(reader), "file")), "read-only")
	f.must(errors.Join(f.down(host), f.down(writer), f.down(other), f.down(reader)))
	f.clean()
	f.ok(os.Stat(filepath.Join(disk, "file")))
}

func TestLocalDevice(t *testing.T) {
	for _, program := range []string{"losetup", "mkfs.ext4", "blkid"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	f := start(t, noAttach)
	if f == nil {
		return
	}
	image := filepath.Join(f.dir, "image")
	f.must(errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 16<<20)))
	out, err := exec.Command("losetup", "--find", "--show", image).Output()
	if err != nil {
		t.Skipf("no loop device: %v", err)
	}
	device := strings.TrimSpace(string(out))
	t.Cleanup(func() { f.must(exec.Command("losetup", "--detach", device).Run()) })
	f.bind("formatted", "local: {path: "+device+"}"+here)
	f.bind("raw", "volumeMode: Block, local: {path: "+device+"}"+here)

	pod := f.newPod("a", "formatted")
	f.must(f.up(pod))
	f.must(os.WriteFile(filepath.Join(f.path(pod), "file"), nil, 0o644))
	f.must(errors.Join(f.down(pod), f.up(pod))) // It is not formatted again.
	f.ok(os.Stat(filepath.Join(f.path(pod), "file")))
	f.must(f.down(pod))

	raw := f.newPod("b", "raw")
	raw.Spec.Containers[0] = corev1.Container{VolumeDevices: []corev1.VolumeDevice{{Name: "v"}}}
	f.must(f.up(raw))
	var s unix.Stat_t
	if f.must(unix.Stat(f.path(raw), &s)); s.Mode&unix.S_IFMT != unix.S_IFBLK {
		t.Errorf("%s has the mode %o", f.path(raw), s.Mode)
	}
	f.must(f.down(raw))
	f.clean()
	f.ok(os.Stat(device))
}

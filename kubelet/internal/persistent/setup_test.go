package persistent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/csitest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestStagedOncePublishedPerPod(t *testing.T) {
	f := start(t, noAttach, stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	a, b := f.newPod("a", "pv"), f.newPod("b", "pv")
	f.must(errors.Join(f.up(a), f.up(b), f.up(a)))
	f.called("Stage Publish Publish")
	r := f.driver.Last("Publish").(*spec.NodePublishVolumeRequest)
	staging := fmt.Sprintf("%s/plugins/kubernetes.io/csi/%s/%x/globalmount", f.dir, csitest.Name, sha256.Sum256([]byte("pv")))
	if r.TargetPath != f.dir+"/pods/b/volumes/kubernetes.io~csi/pv/mount" || r.TargetPath != f.path(b) || r.StagingTargetPath != staging {
		t.Errorf("the paths are not upstream's: %v", r)
	}
	f.must(os.WriteFile(filepath.Join(f.path(a), "file"), nil, 0o644))

	f.must(f.down(a))
	f.called("Unpublish")
	f.ok(os.Stat(filepath.Join(f.path(b), "file")))
	f.must(f.down(b))
	f.called("Unpublish Unstage")
	f.clean()
	f.ok(os.Stat(filepath.Join(f.driver.Dir, "pv", "file")))
}

func TestRestartAndReboot(t *testing.T) {
	f := start(t, noAttach, stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	pod := f.newPod("a", "pv")
	f.must(f.up(pod))
	f.called("Stage Publish")

	f.restart()
	f.must(f.up(pod)) // It needs no driver.
	f.called("")

	f.must(mount.Detach(f.dir))
	f.restart()
	f.fails(f.Ensure(t.Context(), pod, func(error) {}), "registered CSI drivers")
	f.register()
	f.must(f.up(pod))
	f.called("Stage Publish")

	// Neither the pod nor its claim is needed to unmount.
	f.must(f.api.CoreV1().PersistentVolumeClaims("default").Delete(t.Context(), "pv", metav1.DeleteOptions{}))
	f.restart()
	f.fails(f.down(pod), "registered CSI drivers")
	f.register()
	f.must(f.down(pod))
	f.called("Unpublish Unstage")
	f.clean()
}

func TestDamagedRecord(t *testing.T) {
	f := start(t, noAttach, stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	pod := f.newPod("a", "pv")
	damage := func() {
		f.must(os.WriteFile(filepath.Join(f.dir, "pods/a/persistent-volumes.json"), []byte("[{"), 0o600))
		f.restart()
		f.register()
	}
	f.must(f.up(pod))
	damage()
	f.must(f.Ensure(t.Context(), pod, func(error) {}))
	f.called("Stage Publish Stage Publish")
	f.ok(os.Stat(f.path(pod)))
	damage()
	f.must(f.down(pod))
	f.called("Unpublish Unstage")
	f.clean()
}

func TestFailedCallsAreUndoneIfPossiblyDone(t *testing.T) {
	f := start(t, noAttach, stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	for _, c := range []struct {
		call string
		code codes.Code
		want string
	}{
		{"Stage", codes.InvalidArgument, "Stage"},
		{"Stage", codes.DeadlineExceeded, "Stage Unstage"},
		{"Publish", codes.InvalidArgument, "Stage Publish Unstage"},
		{"Publish", codes.Unavailable, "Stage Publish Unpublish Unstage"},
	} {
		pod := f.newPod("a", "pv")
		f.driver.On(c.call, answer(c.code, c.code != codes.InvalidArgument))
		f.fails(f.up(pod), "as ordered")
		if _, err := f.Mount(pod.UID, &pod.Spec.Volumes[0]); err == nil {
			t.Error("a container could get the volume")
		}
		f.driver.On(c.call, nil)
		f.restart()
		f.register()
		f.must(f.down(pod))
		f.called(c.want)
		f.clean()
	}

	// A failed unstage is repeated, and the next pod does not rely on the staged volume.
	a, b := f.newPod("a", "pv"), f.newPod("b", "pv")
	f.must(f.up(a))
	f.driver.On("Unstage", answer(codes.DeadlineExceeded, true))
	f.fails(f.down(a), "as ordered")
	f.driver.On("Unstage", nil)
	f.must(errors.Join(f.up(b), f.down(a), f.down(b)))
	f.called("Stage Publish Unpublish Unstage Stage Publish Unpublish Unstage")
	f.clean()
}

func TestTearDownDeletesNoData(t *testing.T) {
	f := start(t, noAttach)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	pod := f.newPod("a", "pv")
	f.must(f.up(pod))
	file := filepath.Join(f.path(pod), "file")
	f.must(os.WriteFile(file, nil, 0o644))

	f.driver.On("Unpublish", answer(codes.OK, false))
	f.fails(f.down(pod), "still mounted")
	f.driver.On("Unpublish", nil)

	// The data is in the directory itself if the driver's mount did not reach the host.
	f.must(mount.Detach(f.dir))
	f.must(os.WriteFile(file, nil, 0o644))
	f.fails(f.down(pod), "move them away")
	f.must(os.Remove(file))
	f.must(f.down(pod))

	// The record is lost.
	f.must(f.up(pod))
	f.must(os.Remove(filepath.Join(f.dir, "pods/a/persistent-volumes.json")))
	f.restart()
	f.must(f.down(pod))
	f.clean()
	f.ok(os.Stat(filepath.Join(f.driver.Dir, "pv", "file")))
}

func TestHungVolumeDelaysNoOther(t *testing.T) {
	f := start(t, noAttach, stages, hasStats)
	if f == nil {
		return
	}
	f.bind("hung", csiSource)
	f.bind("good", csiSource)
	entered, release := make(chan struct{}, 9), make(chan struct{})
	hang := func(_ context.Context, request any, do func() error) error {
		if request.(interface{ GetVolumeId() string }).GetVolumeId() == "hung" {
			entered <- struct{}{}
			<-release
		}
		return do()
	}
	hung, good := f.newPod("hung", "hung"), f.newPod("good", "good")
	f.must(f.up(hung))
	f.driver.On("GetVolumeStats", hang)
	f.driver.On("Publish", hang)

	// The pod is deleted during its call.
	late := f.newPod("late", "hung")
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-entered; cancel() }()
	f.fails(f.SetUp(ctx, late, func(error) {}), "canceled")
	removed := make(chan error)
	go func() { removed <- f.down(late) }()

	f.must(f.up(good))
	waittest.Retry(f, func(context.Context) error {
		if u := f.Usage(t.Context()); len(u) != 1 || *u["good"][0].UsedBytes != 400 || u["good"][0].PVCRef.Name != "good" {
			return fmt.Errorf("usage: %v", u)
		}
		return nil
	})
	f.must(f.down(good))
	f.called("Stage Publish Publish Stage Publish Unpublish Unstage")

	close(release) // The unpublish must not have overtaken the publish.
	f.must(errors.Join(<-removed, f.down(hung)))
	f.called("Unpublish Unpublish Unstage")
	f.clean()
}

func TestCallThatIgnoresItsDeadline(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := &Manager{cfg: Config{CallTimeout: time.Minute}}
		release, calls := make(chan struct{}), 0
		access := func() error {
			return m.Access(t.Context(), "pod", "v", func() error { <-release; calls++; return nil })
		}
		if err := access(); !possiblyDone(err) {
			t.Errorf("the first call: %v", err)
		}
		if err := access(); err == nil || !strings.Contains(err.Error(), "earlier operation") {
			t.Errorf("the second call: %v", err)
		}
		close(release)
		if err := access(); err != nil || calls != 2 {
			t.Errorf("%d calls ran, and the last returned %v", calls, err)
		}
	})
}

func TestAttachment(t *testing.T) {
	f := start(t, "nodeAllocatableUpdatePeriodSeconds: 60", stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	const name = "kubernetes.io/csi/" + csitest.Name + "^pv"
	pod := f.newPod("a", "pv")
	attachments := f.api.StorageV1().VolumeAttachments()
	attachment, err := attachments.Create(t.Context(), parse[storagev1.VolumeAttachment](f,
		`{metadata: {name: csi-%x}, spec: {attacher: %s, nodeName: n1, source: {persistentVolumeName: pv}}}`,
		sha256.Sum256([]byte("pv"+csitest.Name+"n1")), csitest.Name), metav1.CreateOptions{})
	f.must(err)
	setStatus := func(text string) {
		attachment.Status = *parse[storagev1.VolumeAttachmentStatus](f, "%s", text)
		attachment, err = attachments.UpdateStatus(t.Context(), attachment, metav1.UpdateOptions{})
		f.must(err)
	}
	// waits checks why the setup has not gone on when it is interrupted.
	waits := func(reason string) {
		waittest.Retry(f, func(context.Context) error {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			if err := f.SetUp(ctx, pod, func(error) {}); err == nil || !strings.Contains(err.Error(), reason) {
				return fmt.Errorf("got %v, want %q", err, reason)
			}
			return nil
		})
		f.called("")
	}

	waits("in use yet")
	f.node.Status.VolumesInUse = f.InUse()
	setStatus(`{attachError: {message: no such disk}}`)
	f.fails(f.up(pod), "no such disk")
	setStatus(`{attachError: {message: full, errorCode: 8}}`)
	if err := f.up(pod); !errors.Is(err, ErrAttachLimit) {
		t.Errorf("with the limit reached: %v", err)
	}
	setStatus(`{attached: true, attachmentMetadata: {device: sdb}}`)
	waits("not attached yet")
	f.node.Status.VolumesAttached = []corev1.AttachedVolume{{Name: name}}
	f.must(f.up(pod))
	if r := f.driver.Last("Stage").(*spec.NodeStageVolumeRequest); r.PublishContext["device"] != "sdb" {
		t.Errorf("no publish context in %v", r)
	}

	f.restart()
	f.register()
	f.driver.On("Unstage", answer(codes.Internal, false))
	f.fails(f.down(pod), "as ordered")
	if got := f.InUse(); !slices.Equal(got, []corev1.UniqueVolumeName{name}) {
		t.Errorf("in use while still staged: %v", got)
	}
	f.driver.On("Unstage", nil)
	if f.must(f.down(pod)); f.InUse() != nil {
		t.Errorf("in use at the end: %v", f.InUse())
	}
}

func TestRefusals(t *testing.T) {
	f := start(t, noAttach)
	if f == nil {
		return
	}
	const affinity = ", nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: In, values: [%s]}]}]}}"
	f.bind("raw", csiSource+", volumeMode: Block")
	f.bind("iscsi", "iscsi: {targetPortal: 192.0.2.1, iqn: 'iqn.2001-04.com.example:a', lun: 0}")
	f.bind("elsewhere", "local: {path: /tmp}"+fmt.Sprintf(affinity, "there"))
	f.bind("nopath", "local: {path: "+f.dir+"/none}"+fmt.Sprintf(affinity, "here"))
	f.bind("options", "hostPath: {path: /tmp}, mountOptions: [noexec]")
	f.bind("secret", "csi: {driver: "+csitest.Name+", volumeHandle: s, nodePublishSecretRef: {namespace: default, name: key}}")
	f.bind("p-v", csiSource)
	f.bind("single", csiSource+", accessModes: [ReadWriteOncePod]")
	f.bind("stolen", csiSource)
	pv, err := f.api.CoreV1().PersistentVolumes().Get(t.Context(), "stolen", metav1.GetOptions{})
	f.must(err)
	pv.Spec.ClaimRef.UID = "another"
	f.ok(f.api.CoreV1().PersistentVolumes().Update(t.Context(), pv, metav1.UpdateOptions{}))
	first := f.newPod("first", "single")
	f.must(f.up(first))
	f.called("Publish")

	for source, want := range map[string]string{
		"missing":                             "not found",
		"raw":                                 "is specified in volumeMounts",
		"iscsi":                               "spec.iscsi is not supported",
		"elsewhere":                           "NodeAffinity check failed",
		"nopath":                              "create the path",
		"options":                             "mount options are not supported",
		"secret":                              "secret default/key",
		"single":                              "already in use by another pod",
		"stolen":                              "is not bound to claim stolen",
		"ephemeral: {}":                       "was not created for pod",
		"csi: {driver: " + csitest.Name + "}": "volumeLifecycleModes",
		"csi: {driver: unknown}":              "volumeLifecycleModes",
		"nfs: {server: 127.0.0.1, path: /a}":  "the server is unreachable", // The test has its own network namespace.
	} {
		pod := f.newPod("p", source)
		var reported error
		f.fails(f.SetUp(t.Context(), pod, func(err error) { reported = err }), want)
		f.fails(reported, want)
		f.must(f.down(pod))
		f.called("")
	}
	second := f.newPod("second", "single")
	f.must(errors.Join(f.down(first), f.up(second), f.down(second)))
	f.clean()
}

func TestMountOptionMakesVolumeReadOnly(t *testing.T) {
	f := start(t, noAttach, stages)
	if f == nil {
		return
	}
	f.bind("pv", csiSource+", mountOptions: [noatime, ro]")
	pod := f.newPod("a", "pv")
	f.must(f.up(pod))
	if m, err := f.Mount(pod.UID, &pod.Spec.Volumes[0]); err != nil || !m.ReadOnly {
		t.Errorf("the container gets %+v (%v)", m, err)
	}
	f.must(f.down(pod))
}

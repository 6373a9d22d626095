package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// staticPod follows a static pod through its life. restartKubelet runs a function while no kubelet
// is running.
func staticPod(t *testing.T, m *machine, restartKubelet func(meanwhile func())) {
	const name = "static-" + nodeName
	out, file := m.share(t), filepath.Join(m.dir, "manifests", "static.yaml")
	write := func(version string) {
		text := `
apiVersion: v1
kind: Pod
metadata: {name: static}
spec:
  volumes: [` + out.volume() + `]
  containers:
  - {name: a, image: ` + appImage + `, args: [append, /out/runs, "+` + version + `", trap, append, /out/runs, "-` + version + `"], volumeMounts: [` + sharedMount + `]}`
		hidden := filepath.Join(filepath.Dir(file), ".new")
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(hidden, []byte(text), 0o600), os.Rename(hidden, file)); err != nil {
			t.Fatal(err)
		}
	}
	api := m.api.CoreV1().Pods("default")
	newMirror := func(old *corev1.Pod) *corev1.Pod {
		pod := m.waitForPod(t, name, func(p *corev1.Pod) bool { return p.UID != old.UID && running(p) })
		m.waitForLog(t, pod, corev1.PodLogOptions{}, is("trapping\n"))
		return pod
	}

	// It starts while the API server is unreachable.
	restartKubelet(func() {
		m.api.cable.unplug()
		write("1")
	})
	out.waitFor(t, "runs", is("+1"))
	m.api.cable.plug()
	mirror := newMirror(&corev1.Pod{})

	// Neither a kubelet restart nor deleting the mirror pod touches it.
	restartKubelet(func() {
		if err := api.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	})
	mirror = newMirror(mirror)

	write("2")
	newMirror(mirror)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	out.waitFor(t, "runs", is("+1-1+2-2"))
	waitFor(t, "the mirror pod is deleted", func() (bool, error) {
		_, err := api.Get(t.Context(), name, metav1.GetOptions{})
		return apierrors.IsNotFound(err), err
	})
}

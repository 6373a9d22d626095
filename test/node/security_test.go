package node

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

func readOnlyAndNestedVolumes(t *testing.T, m *machine) {
	_, err := m.api.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "nested"}, Data: map[string]string{"a": "1"},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pod := m.create(t, `
metadata: {name: nested}
spec:
  restartPolicy: Never
  volumes: [{name: c, configMap: {name: nested}}, {name: data, emptyDir: {}}]
  containers:
  - name: a
    args: [write, /c/x/data/f, ok, cat, /c/x/data/f, cat, /c/file, write, /c/a, "2"]
    volumeMounts: [{name: c, mountPath: /c}, {name: data, mountPath: /c/x/data}, {name: c, mountPath: /c/file, subPath: a}]`)
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
	m.waitForLog(t, pod, corev1.PodLogOptions{}, func(got string) bool {
		return strings.Contains(got, "ok\n") && strings.Contains(got, "1\n") && strings.Contains(got, "/c/a: read-only file system")
	})
	m.remove(t, pod.Name, 0)
}

var securityTests = map[string]func(*testing.T, *machine){
	"a user namespace":                      userNamespace,
	"a group alone, and a seccomp profile":  groupAndSeccomp,
	"recursive read-only and image volumes": recursiveReadOnlyAndImageVolume,
	"runtime classes":                       runtimeClasses,
	"an unsupported field":                  unsupportedField,
}

func userNamespace(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: userns}
spec:
  hostUsers: false
  restartPolicy: Never
  securityContext: {runAsUser: 1000}
  containers: [{name: a, args: [cat, /var/run/secrets/kubernetes.io/serviceaccount/token, cat, /proc/self/uid_map]}]`)
	m.waitForPod(t, pod.Name, phaseIs(corev1.PodSucceeded))
	m.waitForLog(t, pod, corev1.PodLogOptions{}, func(got string) bool {
		return strings.HasSuffix(strings.Join(strings.Fields(got), " "), " 0 65536 65536")
	})
}

func groupAndSeccomp(t *testing.T, m *machine) {
	dir := filepath.Join(m.dir, "kubelet", "seccomp")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "p.json"), []byte(`{"defaultAction": "SCMP_ACT_ALLOW"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	pod := m.create(t, `
metadata: {name: grouped}
spec:
  restartPolicy: Never
  securityContext: {runAsGroup: 3000, seccompProfile: {type: Localhost, localhostProfile: p.json}}
  containers: [{name: a, args: [id, cat, /proc/self/status]}]`)
	m.waitForLog(t, pod, corev1.PodLogOptions{}, func(got string) bool {
		return strings.HasPrefix(got, "0:3000\n") && strings.Contains(got, "Seccomp:\t2")
	})
}

func recursiveReadOnlyAndImageVolume(t *testing.T, m *machine) {
	out := m.share(t)
	nested := filepath.Join(string(out), "nested")
	if err := errors.Join(os.Mkdir(nested, 0o755), mount.Memory(nested, 1<<20)); err != nil {
		t.Fatal(err)
	}
	pod := m.create(t, `
metadata: {name: recursive}
spec:
  restartPolicy: Never
  volumes: [`+out.volume()+`, {name: image, image: {reference: `+appImage+`}}]
  containers:
  - name: a
    command: [/image/app, write, /out/nested/f, x]
    volumeMounts: [{name: out, mountPath: /out, readOnly: true, recursiveReadOnly: Enabled}, {name: image, mountPath: /image}]`)
	pod = m.waitForPod(t, pod.Name, phaseIs(corev1.PodFailed))
	m.waitForLog(t, pod, corev1.PodLogOptions{}, is("app: open /out/nested/f: read-only file system\n"))
	if got := pod.Status.ContainerStatuses[0].VolumeMounts[0]; *got.RecursiveReadOnly != corev1.RecursiveReadOnlyEnabled {
		t.Errorf("status of the mount: %v", &got)
	}
}

func runtimeClasses(t *testing.T, m *machine) {
	for _, handler := range []string{"runc", "gvisor"} {
		class := &nodev1.RuntimeClass{ObjectMeta: metav1.ObjectMeta{Name: handler}, Handler: handler}
		if _, err := m.api.NodeV1().RuntimeClasses().Create(t.Context(), class, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		m.create(t, "{metadata: {name: "+handler+"}, spec: {runtimeClassName: "+handler+", restartPolicy: Never, containers: [{name: a}]}}")
	}
	node, err := m.api.CoreV1().Nodes().Get(t.Context(), nodeName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	isCrun := func(h corev1.NodeRuntimeHandler) bool { return h.Name == "crun" }
	if h := slices.DeleteFunc(node.Status.RuntimeHandlers, isCrun); len(h) != 2 || h[1].Name != "runc" || !*h[1].Features.UserNamespaces || !*node.Status.Features.SupplementalGroupsPolicy {
		t.Errorf("runtime handlers %v, features %v", h, node.Status.Features)
	}
	m.waitForPod(t, "runc", phaseIs(corev1.PodSucceeded))
	m.waitForEvent(t, "gvisor", `no runtime for "gvisor" is configured`)
	m.remove(t, "gvisor", 1)
}

func unsupportedField(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: unsupported}
spec: {containers: [{name: a}], volumes: [{name: v, gitRepo: {repository: r}}]}`)
	pod = m.waitForPod(t, pod.Name, phaseIs(corev1.PodFailed))
	if pod.Status.Reason != "UnsupportedField" || !strings.Contains(pod.Status.Message, "spec.volumes[0].gitRepo") {
		t.Errorf("reason %q, message %q", pod.Status.Reason, pod.Status.Message)
	}
}

package node

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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

func rejectsUserNamespace(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: userns}
spec: {hostUsers: false, containers: [{name: a, args: [wait]}]}`)
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
		s := p.Status.ContainerStatuses
		return len(s) > 0 && s[0].State.Waiting != nil && strings.Contains(s[0].State.Waiting.Message, "hostUsers")
	})
	m.remove(t, pod.Name, 0)
}

package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/oci/containerd"
)

// reconfiguresContainerd restarts containerd with a drop-in file and with StandardNetNS, which stay
// for the tests that follow.
func reconfiguresContainerd(t *testing.T, m *machine) {
	old := m.waitForPod(t, m.create(t, "{metadata: {name: old-netns}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait]}]}}").Name, running)
	own := filepath.Join(m.runtime.Dir, "state/io.containerd.grpc.v1.cri/netns/*")
	before, _ := filepath.Glob(own)
	m.stopRuntime(t)

	file := filepath.Join(m.runtime.DropInDir, "10-test.toml")
	write := func(text string) {
		if err := errors.Join(os.MkdirAll(m.runtime.DropInDir, 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	const table = "version = 3\n[plugins.'io.containerd.cri.v1.runtime'"
	for text, want := range map[string]string{
		"version = 3\n[plugins":                 "row 2",
		table + "]\nenable_selinux = 'perhaps'": "cannot decode",
		"version = 3\nroot = '/nonexistent'":    "the setting root",
	} {
		write(text)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		if err := m.runtime.Run(ctx); err == nil || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), want) {
			t.Errorf("with %q: %v; want the file's name and %q", text, err, want)
		}
		cancel()
	}
	write(table + ".containerd.runtimes.added]\nruntime_type = 'io.containerd.runc.v2'\noptions.Root = '" + m.runtime.Dir + "/state/added'")
	m.runtime.StandardNetNS = true
	m.startRuntime(t)

	class := &nodev1.RuntimeClass{ObjectMeta: metav1.ObjectMeta{Name: "added"}, Handler: "added"}
	if _, err := m.api.NodeV1().RuntimeClasses().Create(t.Context(), class, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	m.waitForPod(t, m.create(t, "{metadata: {name: new-netns}, spec: {terminationGracePeriodSeconds: 0, runtimeClassName: added, containers: [{name: a, args: [wait]}]}}").Name, running)
	if len(standardNamespaces()) == 0 {
		t.Errorf("%s has no namespace", containerd.StandardNetNSDir)
	}
	if now := m.waitForPod(t, old.Name, running).Status.ContainerStatuses[0]; now.ContainerID != old.Status.ContainerStatuses[0].ContainerID {
		t.Errorf("the older pod was restarted: %+v", now)
	}
	m.remove(t, old.Name, 1)
	if after, _ := filepath.Glob(own); len(after) >= len(before) {
		t.Errorf("the older pod's namespace is left: %q, then %q", before, after)
	}
}

func standardNamespaces() []string {
	paths, _ := filepath.Glob(filepath.Join(containerd.StandardNetNSDir, "*"))
	return paths
}

// purgeKillsContainers ends the machine. It needs what reconfiguresContainerd has set up.
func purgeKillsContainers(t *testing.T, m *machine, stopKubelet func()) {
	foreign := filepath.Join(containerd.StandardNetNSDir, "cni-00000000-0000-0000-0000-000000000000")
	if err := errors.Join(os.WriteFile(foreign, nil, 0o600), unix.Mount("/proc/self/ns/net", foreign, "", unix.MS_BIND, "")); err != nil {
		t.Fatal(err)
	}
	pods := []*corev1.Pod{
		m.create(t, `{metadata: {name: abandoned, annotations: {NetNSPath: `+foreign+`, a: '},"NetNSPath":"`+foreign+`"'}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [wait]}]}}`),
		m.create(t, `{metadata: {name: abandoned-2}, spec: {runtimeClassName: added, containers: [{name: a, args: [wait]}]}}`),
	}
	for _, pod := range pods {
		m.waitForPod(t, pod.Name, running)
	}
	stopKubelet()
	m.end(t)
	if left := standardNamespaces(); !slices.Equal(left, []string{foreign}) {
		t.Errorf("the namespaces %q are left, want only %s", left, foreign)
	}
}

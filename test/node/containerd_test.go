package node

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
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

var crunDir = flag.String("node.crun", "", "`directory` with a crun, which then is the default runtime")

// useCrun takes effect when containerd starts.
func (m *machine) useCrun(t testing.TB) {
	// crun rejects a host with both versions of cgroups. This hides one in the test's mount namespace.
	const hide = `[ -d /sys/fs/cgroup/unified ] || exit 0
		umount /sys/fs/cgroup/unified; mkdir /run/cgroup; mount -t tmpfs tmpfs /run/cgroup
		for name in $(ls /sys/fs/cgroup | grep -vx unified); do mkdir /run/cgroup/$name; mount --bind /sys/fs/cgroup/$name /run/cgroup/$name; done
		umount --lazy /sys/fs/cgroup; mount --move /run/cgroup /sys/fs/cgroup`
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", hide).CombinedOutput(); err != nil {
		t.Fatalf("hide cgroup v2: %v\n%s", err, out)
	}
	m.runtime.Handlers = []containerd.Handler{{Name: "crun", Runtime: filepath.Join(*crunDir, "crun")}}
	if m.runtime.PreferCrun(); m.runtime.Default != "crun" {
		t.Fatalf("%s has no crun that can be the default on this host", *crunDir)
	}
}

// podsKeepTheirRuntime installs crun while a pod runs, whose container then restarts.
func podsKeepTheirRuntime(t *testing.T, m *machine) {
	if *crunDir == "" {
		t.Skip("run `make test-crun`")
	}
	for _, handler := range []string{"runc", "crun"} {
		m.stopRuntime(t)
		m.runtime.Default = handler
		m.startRuntime(t)
		m.waitForPod(t, m.create(t, "{metadata: {name: on-"+handler+"}, spec: {containers: [{name: a, args: [wait]}]}}").Name, running)
	}
	for name, state := range map[string]string{"on-runc": "runc", "on-crun": "state/handlers/crun"} {
		program := map[string]string{"on-runc": runtimeDir() + "/runc", "on-crun": *crunDir + "/crun"}[name]
		for restarts, command := range [][]string{{"kill", "KILL"}, {"state"}} {
			pod := m.waitForPod(t, name, func(p *corev1.Pod) bool {
				return running(p) && int(p.Status.ContainerStatuses[0].RestartCount) == restarts
			})
			id := strings.TrimPrefix(pod.Status.ContainerStatuses[0].ContainerID, "containerd://")
			args := append([]string{"--root", filepath.Join(m.runtime.Dir, state, "k8s.io"), command[0], id}, command[1:]...)
			if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
				t.Fatalf("%s %q: %v\n%s", program, args, err, out)
			}
		}
		m.remove(t, name, 1)
	}
}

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

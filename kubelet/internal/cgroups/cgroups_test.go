package cgroups

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

// fixture is a Manager on a directory that looks like cgroup v2.
type fixture struct {
	*Manager
	t    *testing.T
	root string
}

func newFixture(t *testing.T) fixture {
	f := fixture{t: t, root: t.TempDir()}
	f.write("cgroup.controllers", "cpu memory pids hugetlb")
	f.Manager = New(Config{
		Tree: cgroup.At(f.root), Parent: "/n", Memory: 10 << 30, PodPIDs: 500, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Node: cgroup.Limits{CPUShares: 2048, Memory: 9 << 30, PIDs: 9000, HugePages: map[int64]int64{2 << 20: 8 << 20}},
	})
	return f
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) write(file, text string) {
	f.t.Helper()
	f.must(os.MkdirAll(filepath.Dir(filepath.Join(f.root, file)), 0o755))
	f.must(os.WriteFile(filepath.Join(f.root, file), []byte(text), 0o644))
}

// empty deletes the files of a cgroup, which the kernel would not count against its removal.
func (f fixture) empty(path string) {
	f.t.Helper()
	f.must(os.RemoveAll(f.root + path))
	f.must(os.MkdirAll(f.root+path, 0o755))
}

func (f fixture) expect(want map[string]string) {
	f.t.Helper()
	for file, text := range want {
		if got, _ := os.ReadFile(filepath.Join(f.root, file)); string(got) != text {
			f.t.Errorf("%s is %q, want %q", file, got, text)
		}
	}
}

func TestPodLimits(t *testing.T) {
	const limited = "{requests: {cpu: 250m}, limits: {cpu: 500m, memory: 100}}"
	m := newFixture(t)
	for spec, want := range map[string]string{ // shares, quota, memory, huge pages
		`{overhead: {cpu: 1}, containers: [{name: a}]}`:                                                    "2 0 0 0",
		`containers: [{name: a, resources: ` + limited + `}, {name: b, resources: ` + limited + `}]`:       "512 100000 200 0",
		`{initContainers: [{name: i}], containers: [{name: a, resources: ` + limited + `}]}`:               "256 0 0 0",
		`{overhead: {cpu: 250m, memory: 10}, containers: [{name: a, resources: ` + limited + `}]}`:         "512 75000 110 0",
		`{resources: ` + limited + `, containers: [{name: a}, {name: b}]}`:                                 "256 50000 100 0",
		`containers: [{name: a, resources: {requests: {cpu: 1E, hugepages-2Mi: 4Mi}, limits: {cpu: 1E}}}]`: "262144 10000000000 0 4194304",
	} {
		l := m.PodLimits(podtest.Pod(t, "p", spec))
		if got := fmt.Sprint(l.CPUShares, l.CPUQuota, l.Memory, l.HugePages[2<<20]); got != want || l.PIDs != 500 {
			t.Errorf("%s: %s and %d PIDs, want %s", spec, got, l.PIDs, want)
		}
	}
}

func TestContainerResources(t *testing.T) {
	m := newFixture(t)
	for _, tc := range []struct{ own, pod, want string }{
		{"", "", "2 0 0 0"},
		{"requests: {cpu: 250m}, limits: {cpu: 1, memory: 64, hugepages-2Mi: 2Mi}", "", "256 100000 64 2097152"},
		{"limits: {cpu: 1m}", "", "2 1000 0 0"},
		{"limits: {memory: 32}", "limits: {cpu: 500m, memory: 64}", "512 50000 32 0"},
	} {
		pod := podtest.Sized(t, "p", tc.own, "resources: {"+tc.pod+"}")
		r := m.Container(pod, &pod.Spec.Containers[0])
		if got := fmt.Sprint(r.CpuShares, r.CpuQuota, r.MemoryLimitInBytes, r.HugepageLimits[0].Limit); got != tc.want || r.Unified["memory.oom.group"] != "1" {
			t.Errorf("%+v: %v", tc, r)
		}
	}
	var sandbox cri.LinuxPodSandboxConfig
	m.Sandbox(&sandbox, podtest.Sized(t, "p", "limits: {memory: 64}", "overhead: {memory: 10}"))
	if got := fmt.Sprint(sandbox.CgroupParent, " ", sandbox.Resources.MemoryLimitInBytes, sandbox.Overhead.MemoryLimitInBytes); got != "/n/burstable/podp 64 10" {
		t.Errorf("the sandbox has %s", got)
	}
}

func TestHierarchy(t *testing.T) {
	f := newFixture(t)
	for name, resources := range map[string]string{
		"g": "requests: {cpu: 1, memory: 1Mi}, limits: {cpu: 1, memory: 1Mi}", "b7": "requests: {cpu: 700m}", "b1": "requests: {cpu: 100m}", "e": "",
	} {
		f.must(f.Create(t.Context(), podtest.Sized(t, name, resources)))
	}
	f.expect(map[string]string{
		"n/cpu.weight": "79", "n/memory.max": "9663676416", "n/pids.max": "9000", "n/hugetlb.2MB.max": "8388608",
		"n/podg/cpu.weight": "39", "n/podg/cpu.max": "100000 100000", "n/podg/memory.max": "1048576", "n/podg/pids.max": "500", "n/podg/hugetlb.2MB.max": "0",
		"n/burstable/cpu.weight": "32", "n/burstable/podb7/cpu.weight": "28", "n/burstable/podb1/cpu.weight": "4",
		"n/besteffort/cpu.weight": "1", "n/besteffort/pode/cpu.weight": "1",
	})
	f.empty("/n/burstable/podb7")
	f.must(f.Remove(t.Context(), "b7"))
	f.expect(map[string]string{"n/burstable/cpu.weight": "4"})
	if f.Tree.Exists("/n/burstable/podb7") {
		t.Error("the cgroup is left")
	}
}

func TestPodOfAnEarlierVersion(t *testing.T) {
	for _, slice := range []string{"", "/xebec.slice"} {
		f := newFixture(t)
		f.Slice = slice
		pod := podtest.Sized(t, "old", "requests: {cpu: 700m}")
		f.empty("/n/podold")
		if got := f.Path(pod); got != "/n/podold" {
			t.Errorf("slice %q: new containers of the running pod go to %s", slice, got)
		}
		f.must(f.Remove(t.Context(), pod.UID))
		if got, want := f.Path(pod), map[string]string{"": "/n/burstable/podold", "/xebec.slice": "/xebec.slice/xebec-burstable.slice/xebec-burstable-podold.slice"}[slice]; got != want {
			t.Errorf("after its removal, the path is %s, want %s", got, want)
		}
	}

	f := newFixture(t)
	pod := podtest.Sized(t, "old", "requests: {cpu: 700m}")
	f.empty("/n/podold")
	f.must(f.Update(t.Context(), pod))
	f.expect(map[string]string{"n/podold/cpu.weight": "28"})
	f.empty("/n/podold")
	f.must(f.Create(t.Context(), pod))
	if got := f.Path(pod); got != "/n/burstable/podold" {
		t.Errorf("a new sandbox goes to %s", got)
	}
}

func TestLimitsAreRaisedFirstAndNeverBelowUsage(t *testing.T) {
	f := newFixture(t)
	f.must(f.Create(t.Context(), podtest.Sized(t, "p", "limits: {cpu: 1, memory: 200}")))
	resized := podtest.Sized(t, "p", "limits: {cpu: 2, memory: 100}")
	f.must(f.Widen(t.Context(), resized))
	f.write("n/burstable/podp/memory.current", "150")
	if err := f.Update(t.Context(), resized); err == nil || !strings.Contains(err.Error(), "below current usage") {
		t.Errorf("lowering the limit below the usage: %v", err)
	}
	f.expect(map[string]string{"n/burstable/podp/cpu.max": "200000 100000", "n/burstable/podp/memory.max": "200"})
	f.write("n/burstable/podp/memory.stat", "inactive_file 60")
	f.must(f.Update(t.Context(), resized))
	f.expect(map[string]string{"n/burstable/podp/memory.max": "100"})
}

func TestExclusiveCPUsHaveNoQuota(t *testing.T) {
	f := newFixture(t)
	f.StaticCPUs = true
	for cpu, want := range map[string]int64{"2": 0, "1500m": 150000} {
		size := "{cpu: " + cpu + ", memory: 1Gi}"
		pod := podtest.Sized(t, "p", "requests: "+size+", limits: "+size)
		if c, p := f.Container(pod, &pod.Spec.Containers[0]).CpuQuota, f.PodLimits(pod).CPUQuota; c != want || p != want {
			t.Errorf("%s CPUs: the container's quota is %d and the pod's %d, want %d", cpu, c, p, want)
		}
	}
}

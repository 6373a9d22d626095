package cgroup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// fakeTree returns a tree with the given files. Names that end in a slash are directories.
func fakeTree(t *testing.T, files map[string]string) *Tree {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		err := os.MkdirAll(filepath.Dir(root+"/"+name), 0o755)
		if err == nil && !strings.HasSuffix(name, "/") {
			err = os.WriteFile(root+"/"+name, []byte(text), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return At(root)
}

func expectFiles(t *testing.T, tree *Tree, want map[string]string) {
	t.Helper()
	for name, text := range want {
		if got := read(tree.root, name); got != text {
			t.Errorf("%s is %q, want %q", name, got, text)
		}
	}
}

var someLimits = Limits{CPUShares: 716, CPUQuota: 25_500, Memory: 64 << 20, PIDs: 100, HugePages: map[int64]int64{2 << 20: 4 << 20, 1 << 30: 0}}

func TestApplyV1(t *testing.T) {
	tree := fakeTree(t, map[string]string{"cpu/": "", "memory/": "", "pids/": "", "hugetlb/": ""})
	if err := tree.Apply(t.Context(), "/a/b", someLimits); err != nil {
		t.Fatal(err)
	}
	expectFiles(t, tree, map[string]string{
		"cpu/a/b/cpu.shares": "716", "cpu/a/b/cpu.cfs_quota_us": "25500", "memory/a/b/memory.limit_in_bytes": "67108864", "pids/a/b/pids.max": "100",
		"hugetlb/a/b/hugetlb.2MB.limit_in_bytes": "4194304", "hugetlb/a/b/hugetlb.1GB.limit_in_bytes": "0",
	})
	if err := tree.Apply(t.Context(), "/a/b", Limits{CPUShares: 2}); err != nil {
		t.Fatal(err)
	}
	expectFiles(t, tree, map[string]string{"cpu/a/b/cpu.cfs_quota_us": "-1", "memory/a/b/memory.limit_in_bytes": "-1", "pids/a/b/pids.max": "max"})
}

func TestApplyV2(t *testing.T) {
	tree := fakeTree(t, map[string]string{"cgroup.controllers": "cpuset cpu io memory hugetlb pids", "cgroup.subtree_control": "memory pids\n"})
	if err := tree.Apply(t.Context(), "/a/b", someLimits); err != nil {
		t.Fatal(err)
	}
	expectFiles(t, tree, map[string]string{
		"a/b/cpu.weight": "28", "a/b/cpu.max": "25500 100000", "a/b/memory.max": "67108864", "a/b/pids.max": "100",
		"a/b/hugetlb.2MB.max": "4194304", "a/b/hugetlb.1GB.max": "0",
		"a/b/cgroup.subtree_control": "", // The runtime decides that.
	})
	for dir, want := range map[string]string{"": "+cpu +hugetlb memory pids", "a": "+cpu +hugetlb +memory +pids"} {
		enabled := strings.Fields(read(tree.root, dir+"/cgroup.subtree_control"))
		if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(enabled))), " "); got != want {
			t.Errorf("/%s enables %q, want %q", dir, got, want)
		}
	}
	if err := tree.Apply(t.Context(), "/a/b", Limits{CPUShares: 102}); err != nil {
		t.Fatal(err)
	}
	// Requests of 700m and 100m keep their ratio.
	expectFiles(t, tree, map[string]string{"a/b/cpu.weight": "4", "a/b/cpu.max": "max 100000", "a/b/memory.max": "max"})
}

func TestMissingControllerFailsOnlyALimit(t *testing.T) {
	tree := fakeTree(t, map[string]string{"cgroup.controllers": "cpu pids"})
	if err := tree.Apply(t.Context(), "/a", Limits{CPUShares: 2}); err != nil {
		t.Error(err)
	}
	if err := tree.Apply(t.Context(), "/a", Limits{CPUShares: 2, Memory: 1 << 20}); err == nil || !strings.Contains(err.Error(), "cgroup_enable=memory") {
		t.Errorf("a memory limit without the controller: %v", err)
	}
}

// fakeSystemd keeps the properties of units, and answers as org.freedesktop.systemd1(5) says.
type fakeSystemd struct {
	units  map[string]map[string]any
	result string
}

func (s *fakeSystemd) StartTransientUnitContext(ctx context.Context, name, mode string, properties []dbus.Property, result chan<- string) (int, error) {
	if s.units[name] != nil {
		return 0, godbus.Error{Name: "org.freedesktop.systemd1.UnitExists"}
	}
	s.units[name] = map[string]any{}
	_ = s.SetUnitPropertiesContext(ctx, name, true, properties...)
	return s.StartUnitContext(ctx, name, mode, result)
}

func (s *fakeSystemd) StartUnitContext(_ context.Context, _, _ string, result chan<- string) (int, error) {
	result <- s.result
	return 1, nil
}

func (s *fakeSystemd) StopUnitContext(_ context.Context, name, _ string, result chan<- string) (int, error) {
	if s.units[name] == nil {
		return 0, godbus.Error{Name: "org.freedesktop.systemd1.NoSuchUnit"}
	}
	delete(s.units, name)
	result <- s.result
	return 1, nil
}

func (s *fakeSystemd) SetUnitPropertiesContext(_ context.Context, name string, _ bool, properties ...dbus.Property) error {
	for _, p := range properties {
		s.units[name][p.Name] = p.Value.Value()
	}
	return nil
}

func (s *fakeSystemd) Close() {}

func TestSlices(t *testing.T) {
	tree := fakeTree(t, map[string]string{"cgroup.controllers": "cpu memory hugetlb pids", "xebec.slice/xebec-unknown.slice/": ""})
	manager := &fakeSystemd{units: map[string]map[string]any{}, result: "done"}
	tree.systemd = func(context.Context) (systemd, error) { return manager, nil }
	path := Child(Child("/xebec.slice", "burstable"), "pod1-2")
	const unit = "xebec-burstable-pod1_2.slice"
	if want := "/xebec.slice/xebec-burstable.slice/" + unit; path != want {
		t.Fatalf("the path is %s, want %s", path, want)
	}
	const none = "18446744073709551615"
	for _, step := range []struct {
		limits       Limits
		unit, cpuMax string
	}{
		{someLimits, "false 28 260000 67108864 100", "26000 100000"}, // The quota is rounded up to 26 %.
		{Limits{CPUShares: 2}, "false 1 " + none + " " + none + " " + none, "max 100000"},
	} {
		if err := tree.Apply(t.Context(), path, step.limits); err != nil {
			t.Fatal(err)
		}
		u := manager.units[unit]
		if got := fmt.Sprint(u["DefaultDependencies"], u["CPUWeight"], u["CPUQuotaPerSecUSec"], u["MemoryMax"], u["TasksMax"]); got != step.unit {
			t.Errorf("the unit has %s, want %s", got, step.unit)
		}
		expectFiles(t, tree, map[string]string{path + "/cpu.max": step.cpuMax})
	}

	// The files of a real cgroup do not keep it from being removed.
	if err := os.RemoveAll(tree.root + path); err != nil || os.Mkdir(tree.root+path, 0o755) != nil {
		t.Fatal("empty the cgroup:", err)
	}
	for _, path := range []string{path, "/xebec.slice/xebec-unknown.slice"} {
		if err := tree.Remove(t.Context(), path); err != nil || tree.Exists(path) || len(manager.units) > 0 {
			t.Errorf("remove %s: error %v, units %v", path, err, manager.units)
		}
	}
	manager.result = "failed"
	if err := tree.Apply(t.Context(), path, someLimits); err == nil || !strings.Contains(err.Error(), "journalctl -u "+unit) {
		t.Errorf("after a failed job: %v", err)
	}
}

func TestUsage(t *testing.T) {
	want := Usage{
		CPU: 3 * time.Second, Throttled: time.Second, Periods: 40, ThrottledPeriods: 10,
		Memory: 1000, WorkingSet: 900, RSS: 600, Cache: 300, PageFaults: 7, MajorPageFaults: 2, OOMKills: 1, PIDs: 5,
	}
	for name, files := range map[string]map[string]string{
		"v1": {
			"cpu/a/cpu.stat": "nr_periods 40\nnr_throttled 10\nthrottled_time 1000000000\n", "cpuacct/a/cpuacct.usage": "3000000000\n",
			"memory/a/memory.usage_in_bytes": "1000\n", "memory/a/memory.oom_control": "under_oom 0\noom_kill 1\n", "pids/a/pids.current": "5\n",
			"memory/a/memory.stat": "rss 1\ntotal_rss 600\ntotal_cache 300\ntotal_inactive_file 100\ntotal_pgfault 7\ntotal_pgmajfault 2\n",
		},
		"v2": {
			"cgroup.controllers": "", "a/cpu.stat": "usage_usec 3000000\nnr_periods 40\nnr_throttled 10\nthrottled_usec 1000000\n",
			"a/memory.current": "1000\n", "a/memory.events": "oom 3\noom_kill 1\n", "a/pids.current": "5\n",
			"a/memory.stat": "anon 600\nfile 300\ninactive_file 100\npgfault 7\npgmajfault 2\n",
		},
	} {
		tree := fakeTree(t, files)
		if got, err := tree.Usage("/a"); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
		if _, err := tree.Usage("/missing"); err == nil {
			t.Errorf("%s: a missing cgroup has a usage", name)
		}
	}
}

package stats

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

func TestDiskUsageCountsEachFileOnceAndFollowsNoLink(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	const size = 1 << 20
	content := make([]byte, size)
	for i := range content {
		content[i] = byte(i * i >> 7) // Some file systems store zeros as holes.
	}
	err := errors.Join(os.Mkdir(dir+"/sub", 0o755), os.WriteFile(dir+"/sub/file", content, 0o644), os.Link(dir+"/sub/file", dir+"/hard"),
		os.WriteFile(outside+"/file", content, 0o644), os.Symlink(outside, dir+"/soft"))
	if err != nil {
		t.Fatal(err)
	}
	if got := diskspace.Measure(t.Context(), dir); got.Inodes != 4 || got.Bytes >= 2*size {
		t.Errorf("%+v, want 4 inodes and one file", got)
	}
	if got := diskspace.Measure(t.Context(), dir+"/missing"); got != (Disk{}) {
		t.Errorf("a missing directory has %+v", got)
	}
}

func TestReadHost(t *testing.T) {
	h, err := ReadHost()
	if err != nil || h.AvailableMemory <= 0 || h.AvailableMemory > h.Memory || h.UsedPIDs <= 0 || h.PIDs <= 0 {
		t.Errorf("%+v, %v", h, err)
	}
}

func TestCPURate(t *testing.T) {
	boot := time.Unix(1000, 0)
	at := func(seconds, used time.Duration) *Snapshot {
		return &Snapshot{Boot: boot, Time: boot.Add(seconds * time.Second), Node: cgroup.Usage{CPU: used * time.Second}}
	}
	first, second := at(100, 50), at(110, 70)
	first.setCores(nil)
	second.setCores(first)
	if a, b := *first.Summary("n").Node.CPU.UsageNanoCores, *second.Summary("n").Node.CPU.UsageNanoCores; a != 5e8 || b != 2e9 {
		t.Errorf("the node used %d and then %d nanocores", a, b)
	}
}

package cgroup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	// CPUPeriod is the period of every CPU quota, in microseconds.
	CPUPeriod = 100_000

	// MinShares and MaxShares are the kernel's bounds for CPU shares.
	MinShares = 2
	MaxShares = 262_144
)

// Limits are the settings of a cgroup. A limit of zero means no limit.
type Limits struct {
	CPUShares int64 // relative to the siblings; 1024 stand for one CPU
	CPUQuota  int64 // microseconds in each CPUPeriod
	Memory    int64 // bytes
	PIDs      int64
	// HugePages maps a page size to a limit, both in bytes. Here zero is a limit, and sizes that are
	// not listed keep theirs.
	HugePages map[int64]int64
}

// weight converts CPU shares to a cgroup v2 weight. The mapping is linear, as in upstream's kubelet,
// so that the ratio between two pods is kept. runc's mapping is not.
func weight(shares int64) int64 {
	return 1 + (min(max(shares, MinShares), MaxShares)-MinShares)*9999/(MaxShares-MinShares)
}

// PageSizeName returns the kernel's name for a huge page size, such as "2MB".
func PageSizeName(bytes int64) string {
	switch {
	case bytes >= 1<<30:
		return fmt.Sprint(bytes>>30, "GB")
	case bytes >= 1<<20:
		return fmt.Sprint(bytes>>20, "MB")
	}
	return fmt.Sprint(bytes>>10, "KB")
}

// setting is the value for one file of a cgroup.
type setting struct{ file, value string }

func (s setting) controller() string {
	name, _, _ := strings.Cut(s.file, ".")
	return name
}

func (s setting) unlimited() bool { return s.value == "-1" || strings.HasPrefix(s.value, "max") }

func (l Limits) settings(v2 bool) []setting {
	limit := func(n int64, none string) string {
		if n == 0 {
			return none
		}
		return strconv.FormatInt(n, 10)
	}
	list, suffix := []setting{
		{"cpu.shares", fmt.Sprint(l.CPUShares)},
		{"cpu.cfs_quota_us", limit(l.CPUQuota, "-1")},
		{"memory.limit_in_bytes", limit(l.Memory, "-1")},
	}, ".limit_in_bytes"
	if v2 {
		list, suffix = []setting{
			{"cpu.weight", fmt.Sprint(weight(l.CPUShares))},
			{"cpu.max", fmt.Sprint(limit(l.CPUQuota, "max"), " ", CPUPeriod)},
			{"memory.max", limit(l.Memory, "max")},
		}, ".max"
	}
	list = append(list, setting{"pids.max", limit(l.PIDs, "max")})
	for size, bytes := range l.HugePages {
		list = append(list, setting{"hugetlb." + PageSizeName(size) + suffix, fmt.Sprint(bytes)})
	}
	return list
}

// Apply creates a cgroup if it is missing, and sets its limits.
func (t *Tree) Apply(ctx context.Context, path string, l Limits) error {
	if isSlice(path) {
		// systemd stores the quota in whole percent of a CPU, and rounds it down at a reload.
		const percent = CPUPeriod / 100
		l.CPUQuota = (l.CPUQuota + percent - 1) / percent * percent
		if err := t.startSlice(ctx, filepath.Base(path), l); err != nil {
			return fmt.Errorf("configure cgroup %s: %w", path, err)
		}
		// The files are written too: systemd does so only later, and does not know hugetlb.
	}
	for _, s := range l.settings(t.v2) {
		if err := t.write(path, s); err != nil {
			return fmt.Errorf("configure cgroup %s: set %s to %s: %w", path, s.file, s.value, err)
		}
	}
	return nil
}

func (t *Tree) write(path string, s setting) error {
	controller := s.controller()
	if !t.Has(controller) {
		if s.unlimited() {
			return nil
		}
		return fmt.Errorf("the %s controller is not available; add cgroup_enable=%[1]s to the kernel command line", controller)
	}
	dir := t.dir(controller, path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if t.v2 {
		if err := t.enable(controller, filepath.Dir(filepath.Clean("/"+path))); err != nil {
			return err
		}
	}
	if s.unlimited() && read(dir, s.file) == "" {
		return nil // For example, a kernel without CFS bandwidth control.
	}
	return os.WriteFile(filepath.Join(dir, s.file), []byte(s.value), 0o644)
}

// enable makes a controller available to the children of a v2 cgroup. All its ancestors have to
// enable it first.
func (t *Tree) enable(controller, path string) error {
	const file = "cgroup.subtree_control"
	dir := t.dir(controller, path)
	if slices.Contains(strings.Fields(read(dir, file)), controller) {
		return nil
	}
	if path != "/" {
		if err := t.enable(controller, filepath.Dir(path)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString("+" + controller + "\n")
	return err
}

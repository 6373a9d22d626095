package cgroup

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Usage is what a cgroup and its descendants use. A counter that the kernel lacks is zero.
type Usage struct {
	CPU                       time.Duration
	Throttled                 time.Duration
	Periods, ThrottledPeriods int64 // of the CPU quota

	// Memory, in bytes. WorkingSet is Memory without the inactive page cache, which the kernel can
	// drop at no cost.
	Memory, WorkingSet, RSS, Cache int64
	PageFaults, MajorPageFaults    int64
	OOMKills                       int64

	PIDs int64
}

// Usage reads the counters of a cgroup.
func (t *Tree) Usage(path string) (Usage, error) {
	if !t.Exists(path) {
		return Usage{}, fmt.Errorf("cgroup %s does not exist", path)
	}
	dir := t.dir("memory", path)
	cpu, memory := keyed(read(t.dir("cpu", path), "cpu.stat")), keyed(read(dir, "memory.stat"))
	u := Usage{Periods: cpu["nr_periods"], ThrottledPeriods: cpu["nr_throttled"], PIDs: number(read(t.dir("pids", path), "pids.current"))}
	var inactive int64
	if t.v2 {
		u.CPU, u.Throttled = time.Duration(cpu["usage_usec"])*time.Microsecond, time.Duration(cpu["throttled_usec"])*time.Microsecond
		u.Memory, u.RSS, u.Cache, inactive = number(read(dir, "memory.current")), memory["anon"], memory["file"], memory["inactive_file"]
		u.PageFaults, u.MajorPageFaults = memory["pgfault"], memory["pgmajfault"]
		u.OOMKills = keyed(read(dir, "memory.events"))["oom_kill"]
	} else {
		u.CPU, u.Throttled = time.Duration(number(read(t.dir("cpuacct", path), "cpuacct.usage"))), time.Duration(cpu["throttled_time"])
		u.Memory, u.RSS, u.Cache, inactive = number(read(dir, "memory.usage_in_bytes")), memory["total_rss"], memory["total_cache"], memory["total_inactive_file"]
		u.PageFaults, u.MajorPageFaults = memory["total_pgfault"], memory["total_pgmajfault"]
		u.OOMKills = keyed(read(dir, "memory.oom_control"))["oom_kill"]
	}
	u.WorkingSet = max(u.Memory-inactive, 0)
	return u, nil
}

// Process returns the ID of one process in a cgroup or its descendants, or 0. With systemd, crun puts
// the processes into a child of the container's cgroup.
func (t *Tree) Process(path string) int {
	first, _, _ := strings.Cut(read(t.dir("cpu", path), "cgroup.procs"), "\n")
	if pid := int(number(first)); pid != 0 {
		return pid
	}
	for _, child := range t.Children(path) {
		if pid := t.Process(child); pid != 0 {
			return pid
		}
	}
	return 0
}

// keyed parses a file with one name and one number on each line.
func keyed(text string) map[string]int64 {
	values := map[string]int64{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		values[name] = number(value)
	}
	return values
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

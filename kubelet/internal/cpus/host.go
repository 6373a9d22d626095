package cpus

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/utils/cpuset"
)

// OfHost returns the CPUs that this process may run on, which are also the node's capacity.
func OfHost() (cpuset.CPUSet, error) {
	var mask unix.CPUSet
	if err := unix.SchedGetaffinity(0, &mask); err != nil {
		return cpuset.New(), fmt.Errorf("list the node's CPUs: %w", err)
	}
	var ids []int
	for id := 0; len(ids) < mask.Count(); id++ {
		if mask.IsSet(id) {
			ids = append(ids, id)
		}
	}
	return cpuset.New(ids...), nil
}

// ReadTopology reads the host's topology. A level that the kernel does not show has no groups.
func ReadTopology() (t Topology) {
	for _, pattern := range []string{"cpu/cpu*/topology/core_siblings_list", "node/node*/cpulist", "cpu/cpu*/topology/thread_siblings_list"} {
		var groups []cpuset.CPUSet
		files, _ := filepath.Glob("/sys/devices/system/" + pattern)
		for _, file := range files {
			text, _ := os.ReadFile(file)
			if group, err := cpuset.Parse(strings.TrimSpace(string(text))); err == nil && !slices.ContainsFunc(groups, group.Equals) {
				groups = append(groups, group)
			}
		}
		t = append(t, groups)
	}
	return t
}

package cgroup

import (
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Kill sends SIGKILL to the processes in a cgroup and its descendants.
func (t *Tree) Kill(path string) {
	for field := range strings.FieldsSeq(read(t.dir("cpu", path), "cgroup.procs")) {
		// A process of another PID namespace is listed as 0.
		if pid, _ := strconv.Atoi(field); pid > 1 {
			_ = unix.Kill(pid, unix.SIGKILL) // fails if it has just exited
		}
	}
	for _, child := range t.Children(path) {
		t.Kill(child)
	}
}

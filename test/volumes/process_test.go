package volumes

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// process returns the ID, on the host, of the process in a machine whose command line begins with
// a program and these arguments. It waits for it to exist.
func (c cluster) process(machine string, args ...string) (pid int) {
	c.Helper()
	c.Eventually(fmt.Sprint("find the process ", args, " on ", machine), func() error {
		children := processTree()
		for queue := []int{c.Machine(machine).PID}; len(queue) > 0; queue = append(queue[1:], children[pid]...) {
			pid = queue[0]
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have exited
			if words := strings.Split(string(line), "\x00"); len(words) > len(args) && slices.Equal(words[1:1+len(args)], args) {
				return nil
			}
		}
		return os.ErrNotExist
	})
	return pid
}

// processTree returns the children of each process.
func processTree() map[int][]int {
	children := map[int][]int{}
	all, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range all {
		stat, _ := os.ReadFile(file) // it may have exited
		// The fields after the command's name are the state and the parent.
		if fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])); len(fields) > 1 {
			parent, _ := strconv.Atoi(fields[1])
			child, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			children[parent] = append(children[parent], child)
		}
	}
	return children
}

// killNodeProcess kills the process of `xebec node`, and waits until its machine has started another.
func (c cluster) killNodeProcess(node string) {
	c.Helper()
	old := c.process(node, "node")
	c.must(syscall.Kill(old, syscall.SIGKILL))
	c.Eventually("the process of "+node+" restarts", func() error {
		if c.process(node, "node") == old {
			return fmt.Errorf("process %d still exists", old)
		}
		return nil
	})
}

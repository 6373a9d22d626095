package churn

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// The processes that a node has when it runs no pod.
const (
	nodeProcess       = "xebec node"
	containerdProcess = "containerd"
)

type process struct {
	pid  int
	args []string
}

// role returns nodeProcess, containerdProcess or "".
func (p process) role() string {
	switch {
	case filepath.Base(p.args[0]) == "containerd":
		return containerdProcess
	case len(p.args) > 1 && p.args[1] == "node":
		return nodeProcess
	}
	return ""
}

// processes returns the descendants of the machine's init, which adopts all orphans in the machine.
func (n *node) processes() (found []process) {
	for queue := children(n.machine.PID); len(queue) > 0; queue = append(queue[1:], children(queue[0])...) {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", queue[0])) // The process may have exited.
		found = append(found, process{queue[0], strings.Split(string(line), "\x00")})
	}
	return found
}

func children(pid int) (pids []int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range threads {
		text, _ := os.ReadFile(file)
		for field := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(field)
			pids = append(pids, child)
		}
	}
	return pids
}

// kill sends SIGKILL to the node's process with that role.
func (n *node) kill(role string) error {
	for _, p := range n.processes() {
		if p.role() == role {
			victim, err := os.FindProcess(p.pid)
			if err != nil {
				return err
			}
			defer victim.Release()
			return victim.Kill()
		}
	}
	return fmt.Errorf("%s is not running", role)
}

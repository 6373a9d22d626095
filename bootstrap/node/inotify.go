package node

import (
	"os"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/network"
)

// On cgroup v2 containerd's shim takes one of root's inotify instances for each container, so the
// kernel's default of 128 lasts for about 60 pods.
const (
	inotifyInstances    = "/proc/sys/fs/inotify/max_user_instances"
	minInotifyInstances = 8192
)

// raiseSysctl raises a limit that is lower than least, and records the earlier value for Purge.
func raiseSysctl(dataDir, path string, least int) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if have, err := strconv.Atoi(strings.TrimSpace(string(text))); err != nil || have >= least {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // first, because Purge cannot restore a read-only one
	if err != nil {
		return err
	}
	defer f.Close()
	value := strconv.Itoa(least)
	if err := recordSysctls(dataDir, []network.Sysctl{{Path: path, Value: value}}); err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return err
}

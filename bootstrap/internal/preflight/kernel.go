package preflight

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/dualstack"
)

func checkRoot(_ context.Context, in *inspection) {
	if in.uid != 0 {
		in.fail("this command changes networks and system directories, which needs root: run it with sudo")
	}
}

// Linux 5.6 brought openat2, and nftables sets of concatenated ranges.
const minMajor, minMinor = 5, 6

func (s system) kernelRelease() string { return s.read("proc/sys/kernel/osrelease") }

func checkKernel(_ context.Context, in *inspection) {
	if !in.Node {
		return
	}
	release := in.kernelRelease()
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		in.fail("the kernel version cannot be read from /proc/sys/kernel/osrelease: mount /proc")
	} else if major < minMajor || major == minMajor && minor < minMinor {
		in.fail("Linux %s is too old for a node: upgrade to %d.%d or later", release, minMajor, minMinor)
	}
}

func checkCgroups(_ context.Context, in *inspection) {
	if !in.Node {
		return
	}
	need := []string{"cpu", "cpuset", "memory", "pids"}
	var have []string
	if in.exists("sys/fs/cgroup/cgroup.controllers") {
		have = strings.Fields(in.read("sys/fs/cgroup/cgroup.controllers"))
	} else { // version 1 has a hierarchy per controller
		need = append(need, "cpuacct", "devices", "freezer")
		for _, controller := range need {
			if in.exists("sys/fs/cgroup/" + controller + "/cgroup.procs") {
				have = append(have, controller)
			}
		}
		if len(have) == 0 {
			in.fail("no cgroup file system is mounted: run `mount -t cgroup2 none /sys/fs/cgroup`")
			return
		}
	}
	for _, controller := range need {
		if !slices.Contains(have, controller) {
			in.fail("the cgroup controller %s is not available: add cgroup_enable=%[1]s to the kernel command line and reboot, "+
				"or delegate it if this host is a container", controller)
		}
	}
}

func checkIPv6(_ context.Context, in *inspection) {
	pods := in.PodRanges.Of(dualstack.IPv6)
	if !pods.IsValid() || !in.Node {
		return
	}
	switch in.read("proc/sys/net/ipv6/conf/default/disable_ipv6") {
	case "0":
	case "":
		in.fail("the pod range %s needs IPv6, which this kernel lacks: remove ipv6.disable=1 from its command line and reboot", pods)
	default:
		in.fail("the pod range %s needs IPv6, which is disabled: set the sysctls net.ipv6.conf.all.disable_ipv6 and "+
			"net.ipv6.conf.default.disable_ipv6 to 0, also in /etc/sysctl.d", pods)
	}
}

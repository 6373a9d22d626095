//go:build guest

package guest

import (
	"slices"
	"strings"
)

// stateScripts print the parts of a host that Xebec changes, one item per line.
var stateScripts = map[string]string{
	"file": `find /etc /opt /root /home /usr/local /usr/bin /usr/lib/systemd/system /var/lib /var/log /run -xdev \
		\( -path /var/log/journal -o -path /var/lib/selinux -o -name NetworkManager -o -path /var/lib/systemd -o -path /run/systemd -o -path /run/udev -o -path /run/credentials \) -prune -o -print`,
	"unit":    "systemctl list-units --all --no-legend --plain 'xebec*'",
	"mount":   "findmnt --raw --noheadings --output TARGET,FSTYPE",
	"link":    "ls /sys/class/net; ip -brief -4 address",
	"route":   "ip -4 route show table all; ip -6 route show root fd00::/8; ip rule",
	"rule":    "nft --stateless list ruleset",
	"cgroup":  "find /sys/fs/cgroup -mindepth 1 -maxdepth 1 -type d ! -name '*.mount'",
	"process": "pgrep -a 'xebec|containerd|pause|httpd' 2>/dev/null | grep -v kworker/ || true",
}

// state describes the host, for checkState.
func (g *guest) state() []string {
	g.Helper()
	var lines []string
	for kind, script := range stateScripts {
		for line := range strings.Lines(g.run(script)) {
			lines = append(lines, kind+": "+strings.Join(strings.Fields(line), " "))
		}
	}
	slices.Sort(lines)
	return lines
}

// checkState reports each difference between an earlier state and the present one.
func (g *guest) checkState(before []string) {
	g.Helper()
	after := g.state()
	for _, line := range after {
		if _, found := slices.BinarySearch(before, line); !found {
			g.Errorf("left behind: %s", line)
		}
	}
	for _, line := range before {
		if _, found := slices.BinarySearch(after, line); !found {
			g.Errorf("missing: %s", line)
		}
	}
}

//go:build guest

package guest

import (
	"testing"
)

// The other tests prove little unless the guest is the kind of host that they assume.
func TestGuestIsAnOrdinaryHost(t *testing.T) {
	g := boot(t)
	for script, want := range map[string]string{
		"systemctl is-system-running --wait":         "running",
		"stat -f -c %T /sys/fs/cgroup":               "cgroup2fs",
		"grep ^nameserver /etc/resolv.conf":          "nameserver 127.0.0.53",
		"systemctl is-active ufw firewalld || true":  "inactive\ninactive",
		"grep -c br_netfilter /proc/modules || true": "0",
	} {
		if got := g.run(script); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}

	g.run("echo synced >/root/synced; sync; echo cached >/root/cached")
	g.powerCut()
	if got := g.run("cat /root/synced; cat /root/cached 2>/dev/null || true"); got != "synced" {
		t.Errorf("after a power cut the disk has %q, want only what was synced", got)
	}
}

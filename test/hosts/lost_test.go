package hosts

import (
	"fmt"
	"testing"
)

// A node that is reset without `xebec remove` looks Ready until its grace period ends.
func TestHostThatLeavesWithoutNotice(t *testing.T) {
	s := newSite(t)
	first, second := s.addHost(), s.addHost()
	asMaster, join := s.joinLines(first.run("xebec init --no-node --node-monitor-grace-period 20s"))
	second.run(join)
	first.shows("xebec kubectl -n kube-system get pods", "Running")
	second.run("xebec reset --yes")

	second.fails(join, "still lists this host", "xebec remove "+second.name)
	second.run("test ! -e /var/lib/xebec")
	first.run("xebec remove --yes "+second.name, "is removed")
	second.run(join, "This host is ready")

	third := s.addHost()
	third.run(asMaster + " --no-node")
	first.run("xebec remove --yes " + third.name)
	third.fails(asMaster, "was removed from the cluster", "xebec reset")

	second.run(fmt.Sprintf("ip address del %s/24 dev eth0", second.address))
	second.fails(join, "no longer has it")
	second.run("xebec start", "no longer has it")
	first.run(fmt.Sprintf("ip address del %s/24 dev eth0", first.address))
	out, _ := first.try("xebec status")
	s.contains("xebec status", out, []string{"no longer has it"})
}

package hosts

import (
	"fmt"
	"testing"
)

// A node that is reset without `xebec remove` looks Ready until its grace period ends.
func TestHostThatLeavesWithoutNotice(t *testing.T) {
	s := newSite(t)
	first, second := s.addHost(), s.addHost()
	_, join := s.joinLines(first.run("xebec init --no-node --node-monitor-grace-period 20s"))
	second.run(join)
	first.shows("xebec kubectl -n kube-system get pods", "Running")
	second.run("xebec reset --yes")

	second.fails(join, "still lists this host", "xebec remove "+second.name)
	second.run("test ! -e /var/lib/xebec")
	first.run("xebec remove --yes "+second.name, "is removed")
	second.run(join, "This host is ready")

	second.run(fmt.Sprintf("ip address del %s/24 dev eth0", second.address))
	second.fails(join, "no longer has it")
	second.run("xebec start", "no longer has it")
}

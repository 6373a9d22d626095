package hosts

import (
	"fmt"
	"testing"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// A node that is reset without `xebec remove` looks Ready until its grace period ends.
func TestHostThatLeavesWithoutNotice(t *testing.T) {
	s := hosttest.NewSite(t)
	first, second := s.AddHost(), s.AddHost()
	asMaster, join := s.JoinLines(first.Run("xebec init --no-node --node-monitor-grace-period 20s --network vxlan"))
	second.Run(join)
	first.Shows("xebec kubectl -n kube-system get pods", "Running")
	second.Run("xebec reset --yes")

	second.Fails(join, "still lists this host", "xebec remove "+second.Name)
	second.Run("test ! -e /var/lib/xebec")
	first.Run("xebec remove --yes "+second.Name, "is removed")
	second.Run(join, "This host is ready")

	third := s.AddHost()
	third.Run(asMaster + " --no-node")
	first.Run("xebec remove --yes " + third.Name)
	third.Fails(asMaster, "was removed from the cluster", "xebec reset")

	second.Run(fmt.Sprintf("ip address del %s/24 dev eth0", second.Address))
	second.Fails(join, "no longer has it")
	second.Run("xebec start", "no longer has it")
	first.Shows("ip address show xebec-vxlan", first.Address.String()) // This copy must not count.
	first.Run(fmt.Sprintf("ip address del %s/24 dev eth0", first.Address))
	out, _ := first.Try("xebec status")
	s.Contains("xebec status", out, []string{"no longer has it"})
}

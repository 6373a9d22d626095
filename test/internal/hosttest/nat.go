package hosttest

import (
	"fmt"
	"os/exec"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

// NAT makes a machine the NAT router of a host, which leaves its link and gets the address
// 192.168.1.10. Nothing from outside can open a connection to the host.
func NAT(router, host machine.Machine) error {
	link := exec.Command("ip", "link", "add", "lan", "netns", fmt.Sprint(router.PID), "type", "veth", "peer", "name", "home", "netns", fmt.Sprint(host.PID))
	for _, cmd := range []*exec.Cmd{
		link,
		Command(router, Limit, `set -e; ip address add 192.168.1.1/24 dev lan; ip link set lan up; echo 1 >/proc/sys/net/ipv4/ip_forward
			nft 'add table ip nat; add chain ip nat out { type nat hook postrouting priority 100; }; add rule ip nat out oif eth0 masquerade fully-random'`),
		Command(host, Limit, `set -e; ip link delete eth0; ip link set home name eth0 up
			ip address add 192.168.1.10/24 dev eth0; ip route add default via 192.168.1.1`),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("set up a NAT: %w: %s", err, out)
		}
	}
	return nil
}

// PutBehindNAT adds a host to the site, and makes it the NAT router of h.
func (h *Host) PutBehindNAT() (router *Host) {
	h.Helper()
	router = h.AddHost()
	h.Must(NAT(router.Machine, h.Machine))
	return router
}

// ForgetConnections empties the host's connection tracking, as the restart of a router does.
func (h *Host) ForgetConnections() {
	h.Helper()
	namespace, err := netns.GetFromPid(h.Machine.PID)
	h.Must(err)
	defer namespace.Close()
	kernel, err := netlink.NewHandleAt(namespace)
	h.Must(err)
	defer kernel.Close()
	h.Must(kernel.ConntrackTableFlush(netlink.ConntrackTable))
}

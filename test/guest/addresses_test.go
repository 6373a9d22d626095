//go:build guest

package guest

import "testing"

// systemd restarts the services with the old address in their command lines.
func TestNewAddress(t *testing.T) {
	g := boot(t)
	g.install()
	// The guest's own interface carries the test's connection, so the host uses another.
	assign := func(address string) {
		g.run(`cd /etc/systemd/network; printf '[NetDev]\nName=lan\nKind=dummy\n' >lan.netdev
			printf '[Match]\nName=lan\n[Network]\nAddress=` + address + `/24\n' >lan.network`)
	}
	works := func(address string) {
		g.eventually("the cluster works at "+address, g.succeeds(`xebec kubectl get nodes -o wide | grep 'Ready.* `+address+` '
			xebec member list | grep `+address+`; xebec kubectl get --raw /api/v1/nodes/guest/proxy/healthz; xebec status --check`))
	}
	assign("192.168.7.5")
	g.run("networkctl reload")
	g.eventually("the address", g.succeeds("ip address show lan | grep 192.168.7.5"))
	g.run("xebec init --address 192.168.7.5 --disable load-balancer,dns,snapshots,volumes,gateway-api,ingress,resource-metrics,metrics,logs,dashboard")

	assign("192.168.7.6")
	g.run("networkctl reload")
	works("192.168.7.6")

	assign("192.168.8.7")
	g.reboot()
	works("192.168.8.7")
}

// The network's own test of nodes behind NAT, with the kernel's WireGuard.
func TestKernelWireGuardBehindNAT(t *testing.T) {
	g := boot(t)
	g.run("modprobe -a br_netfilter wireguard; cp " + g.shareTests("network") + " /root/")
	g.run("/root/network.test -test.v -test.run '^TestNodesBehindNAT$' >/root/log 2>&1 || { cat /root/log; exit 1; }; grep -e '--- PASS' /root/log")
	if out := g.run("grep 'kernel has no WireGuard' /root/log || true"); out != "" {
		t.Error(out)
	}
}

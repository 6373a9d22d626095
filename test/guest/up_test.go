//go:build guest

package guest

import "testing"

// One cluster of `xebec up` meets each firewall in turn, and then a reboot. "The outside" is a
// network namespace in the guest.
func TestUpBehindFirewalls(t *testing.T) {
	const (
		outside = `ip netns add outside; ip link add wan up type veth peer name eth0 netns outside
			ip addr add 192.0.2.1/24 dev wan; ip -n outside addr add 192.0.2.2/24 dev eth0; ip -n outside link set eth0 up
			echo outside >/srv/index.html; systemd-run -q nsenter --net=/run/netns/outside busybox httpd -f -h /srv`
		// The node reaches the master across the bridge, a Service, the outside and the host's resolver.
		works = `node() { nsenter --net=/proc/$(cut -d' ' -f1 /var/lib/xebec/node-1/pid)/ns/net "$@"; }
			node curl -fsSk -m 10 https://10.213.0.11:6443/readyz
			node curl -fsSk -m 10 https://10.96.0.1/readyz
			node curl -fsS -m 10 http://192.0.2.2/
			node busybox nslookup -type=a localhost 10.213.0.1`
		traces = `{ iptables-nft -S; iptables-legacy -S; nft list ruleset; ls /etc/firewalld/policies; ip -br link; } | grep -iE 'xb-|xebec' || true
			grep -rl 1 /proc/sys/net/ipv4/conf/*/forwarding || true`
	)
	g := boot(t)
	g.install()
	g.run(outside)

	g.run("iptables -P FORWARD DROP # as Docker does")
	g.run("xebec up --masters 1 --nodes 1 --example=false")
	g.run("sysctl net.bridge.bridge-nf-call-iptables=1 # as Docker does")
	g.eventually("under Docker's policy", g.succeeds(works))
	g.run("nft flush ruleset; iptables-legacy -P FORWARD DROP")
	g.eventually("after a flush, under legacy iptables", g.succeeds(works))

	g.run("ufw allow 22/tcp; ufw --force enable")
	g.eventually("under ufw", g.succeeds(works))
	g.run("ufw disable; systemctl enable --now firewalld")
	g.eventually("under firewalld", g.succeeds(works))
	g.run("firewall-cmd --reload")
	g.eventually("after a reload of firewalld", g.succeeds(works))

	g.reboot()
	g.run(outside)
	g.run("xebec up")
	g.eventually("after a reboot", g.succeeds(works))

	g.run("xebec down; test ! -e /var/lib/xebec")
	if left := g.run(traces); left != "" {
		t.Errorf("down left:\n%s", left)
	}
}

package hosts

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
)

var ipv6Only = flag.Bool("hosts.ipv6", false, "run TestIPv6Only")

const getNodes = "xebec kubectl get nodes -o jsonpath='{range .items[*]}%s;{end}'"

var noAddons = " --disable " + strings.Join(bootstrap.AddonNames(), ",")

// runWeb starts the pod web on a host, and waits until it is ready.
func (h *host) runWeb(on *host) {
	h.Helper()
	spec := fmt.Sprintf(`{"nodeName":%q,"containers":[{"name":"web","image":%q,"args":["hello"],"ports":[{"containerPort":8080,"hostPort":8088}]}]}`,
		on.name, release.Image())
	h.shows(`echo '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","labels":{"app":"web"}},"spec":`+spec+`}' | xebec kubectl apply -f -`, "pod/web")
	h.run("xebec kubectl wait --for condition=Ready pod/web --timeout " + limit.String())
}

// reaches waits until the host gets a response from the example application at host:port.
func (h *host) reaches(address string) {
	h.Helper()
	h.shows(`xebec kubectl --kubeconfig /dev/null --request-timeout 3s get --raw / --server "http://`+address+`"`, "from pod web")
}

// With --network none the reference plugins run the pods' network. A master that joins takes the mode
// and the size of the nodes' ranges over.
func TestOwnCNIPlugin(t *testing.T) {
	s := newSite(t)
	first, second := s.addHost(), s.addHost()
	first.fails("xebec init --node-cidr-mask-size-ipv4 26", "addresses for 61 pods")
	asMaster, _ := s.joinLines(first.run("xebec init --network none --node-cidr-mask-size-ipv4 23" + noAddons))
	second.run(asMaster)
	second.run("cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' ' | grep -o 'xebec server.*cidr-mask-size-ipv4=23'")
	first.shows(fmt.Sprintf(getNodes, `{.metadata.annotations.network\.xebec\.io/mode} {.spec.podCIDR}`), "none 10.244.0.0/23;none 10.244.2.0/23;")
	second.run("grep -c network=none /var/lib/xebec/host.json", "2") // for the master and the node
	first.shows(fmt.Sprintf(getNodes, `{.status.conditions[?(@.type=="Ready")].status}`), "False;False;")

	second.run(`cp -n /usr/local/bin/runtime/portmap /opt/cni/bin/; cat >/etc/cni/net.d/50-own.conflist <<END
{"cniVersion": "1.0.0", "name": "own", "plugins": [
  {"type": "bridge", "bridge": "own0", "isGateway": true,
   "ipam": {"type": "host-local", "subnet": "10.88.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}, "backend": "nftables"}]}
END`)
	first.runWeb(second)
	first.run("xebec kubectl get pod web -o jsonpath={.status.podIP}", "10.88.0.")
	second.run("nft list table ip cni_hostport", "dport 8088")
	first.reaches(second.address.String() + ":8088")
	second.reaches(first.run("xebec kubectl expose pod web --port 8080 -o jsonpath={.spec.clusterIP}") + ":8080")
	if out := second.run("ip link; ls /etc/cni/net.d; nft list tables"); strings.Contains(out, "xebec-pods") ||
		strings.Contains(out, "xebec.conflist") || strings.Contains(out, "xebec-network") {
		t.Errorf("Xebec has set up a pod network of its own:\n%s", out)
	}
}

// The steps of docs/networking.md turn an IPv4 cluster into a dual-stack one. The second host has no
// IPv6 address.
func TestAddingIPv6(t *testing.T) {
	s := newSiteWith(t, true)
	first, second := s.addHost(), s.addHost()
	second.run("ip -6 address flush dev eth0 scope global")
	pristine := second.state()
	_, asNode := s.joinLines(first.run("xebec init" + noAddons))
	second.run(asNode)
	second.fails(asNode+" --ip-families ipv4,ipv6", "on the masters first")

	first.run("xebec init --ip-families ipv4,ipv6", twin(first.address).Addr().String())
	second.run(asNode, "this host has no IPv6 address")
	first.shows("xebec kubectl get servicecidr kubernetes", "10.96.0.0/16,fd00:10:96::/112")
	first.shows("xebec kubectl get events", "CIDRFamilyMissing")
	first.run("xebec kubectl delete nodes --all")
	first.shows(fmt.Sprintf(getNodes, "{.spec.podCIDRs[1]}")+" | grep -o /64 | wc -l", "2")
	first.shows(fmt.Sprintf(getNodes, `{.status.conditions[?(@.type=="Ready")].status}`), "True;True;")

	first.runWeb(second)
	first.reaches("[$(xebec kubectl get pod web -o jsonpath={.status.podIPs[1].ip})]:8080")
	service := first.run(`xebec kubectl expose pod web --port 8080 --overrides '{"spec":{"ipFamilies":["IPv6"]}}' -o jsonpath={.spec.clusterIP}`)
	first.reaches("[" + service + "]:8080")
	second.reaches("[" + service + "]:8080")

	second.run("xebec reset --yes")
	if after := second.state(); after != pristine {
		t.Errorf("before join:\n%s\nafter reset:\n%s", pristine, after)
	}
}

// Hosts without IPv4 need no flag.
func TestIPv6Only(t *testing.T) {
	if !*ipv6Only {
		t.Skip("run it with -hosts.ipv6")
	}
	s := newSiteWith(t, true)
	first, second, third := s.addHost(), s.addHost(), s.addHost()
	for _, h := range s.hosts {
		h.run("ip -4 address flush dev eth0")
	}
	asMaster, asNode := s.joinLines(first.run("xebec init", "xebec join '["))
	second.run(asMaster)
	third.run(asNode)
	first.run("xebec status; xebec kubeconfig", "https://["+twin(second.address).Addr().String()+"]:6443")
	first.runWeb(third)
	first.run("xebec kubectl logs web")
	second.reaches("[" + first.run("xebec kubectl expose pod web --port 8080 -o jsonpath={.spec.clusterIP}") + "]:8080")
}

package hosts

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var ipv6Only = flag.Bool("hosts.ipv6", false, "run TestIPv6Only")

const getNodes = "xebec kubectl get nodes -o jsonpath='{range .items[*]}%s;{end}'"

var noAddons = " --disable " + strings.Join(bootstrap.AddonNames(), ",")

// runWeb starts the pod web on a host, and waits until it is ready.
func runWeb(h *hosttest.Host, on *hosttest.Host) {
	h.Helper()
	spec := fmt.Sprintf(`{"nodeName":%q,"containers":[{"name":"web","image":%q,"args":["hello"],"ports":[{"containerPort":8080,"hostPort":8088}]}]}`,
		on.Name, release.Image())
	h.Shows(`echo '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","labels":{"app":"web"}},"spec":`+spec+`}' | xebec kubectl apply -f -`, "pod/web")
	h.Run("xebec kubectl wait --for condition=Ready pod/web --timeout " + hosttest.Limit.String())
}

// reaches waits until the host gets a response from the example application at host:port.
func reaches(h *hosttest.Host, address string) {
	h.Helper()
	h.Shows(`xebec kubectl --kubeconfig /dev/null --request-timeout 3s get --raw / --server "http://`+address+`"`, "from pod web")
}

// With --network none the reference plugins run the pods' network. A master that joins takes the mode
// and the size of the nodes' ranges over.
func TestOwnCNIPlugin(t *testing.T) {
	s := hosttest.NewSite(t)
	first, second := s.AddHost(), s.AddHost()
	first.Fails("xebec init --node-cidr-mask-size-ipv4 26", "addresses for 61 pods")
	asMaster, _ := s.JoinLines(first.Run("xebec init --network none --node-cidr-mask-size-ipv4 23" + noAddons))
	second.Run(asMaster)
	second.Run("cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' ' | grep -o 'xebec server.*cidr-mask-size-ipv4=23'")
	first.Shows(fmt.Sprintf(getNodes, `{.metadata.annotations.network\.xebec\.io/mode} {.spec.podCIDR}`), "none 10.244.0.0/23;none 10.244.2.0/23;")
	second.Run("grep -c network=none /var/lib/xebec/host.json", "2") // for the master and the node
	first.Shows(fmt.Sprintf(getNodes, `{.status.conditions[?(@.type=="Ready")].status}`), "False;False;")

	second.Run(`cp -n /usr/local/bin/runtime/portmap /opt/cni/bin/; cat >/etc/cni/net.d/50-own.conflist <<END
{"cniVersion": "1.0.0", "name": "own", "plugins": [
  {"type": "bridge", "bridge": "own0", "isGateway": true,
   "ipam": {"type": "host-local", "subnet": "10.88.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}, "backend": "nftables"}]}
END`)
	runWeb(first, second)
	first.Run("xebec kubectl get pod web -o jsonpath={.status.podIP}", "10.88.0.")
	second.Run("nft list table ip cni_hostport", "dport 8088")
	reaches(first, second.Address.String()+":8088")
	reaches(second, first.Run("xebec kubectl expose pod web --port 8080 -o jsonpath={.spec.clusterIP}")+":8080")
	if out := second.Run("ip link; ls /etc/cni/net.d; nft list tables"); strings.Contains(out, "xebec-pods") ||
		strings.Contains(out, "xebec.conflist") || strings.Contains(out, "xebec-network") {
		t.Errorf("Xebec has set up a pod network of its own:\n%s", out)
	}
}

// The steps of docs/use/networking.md turn an IPv4 cluster into a dual-stack one. The second host has no
// IPv6 address.
func TestAddingIPv6(t *testing.T) {
	longtest.Mark(t)
	s := hosttest.NewSiteWith(t, true)
	first, second := s.AddHost(), s.AddHost()
	second.Run("ip -6 address flush dev eth0 scope global")
	pristine := state(second)
	_, asNode := s.JoinLines(first.Run("xebec init" + noAddons))
	second.Run(asNode)
	second.Fails(asNode+" --ip-families ipv4,ipv6", "on the masters first")

	first.Run("xebec init --ip-families ipv4,ipv6", hosttest.Twin(first.Address).Addr().String())
	second.Run(asNode, "this host has no IPv6 address")
	first.Shows("xebec kubectl get servicecidr kubernetes", "10.96.0.0/16,fd00:10:96::/112")
	first.Shows("xebec kubectl get events", "CIDRFamilyMissing")
	first.Run("xebec kubectl delete nodes --all")
	first.Shows(fmt.Sprintf(getNodes, "{.spec.podCIDRs[1]}")+" | grep -o /64 | wc -l", "2")
	first.Shows(fmt.Sprintf(getNodes, `{.status.conditions[?(@.type=="Ready")].status}`), "True;True;")

	runWeb(first, second)
	reaches(first, "[$(xebec kubectl get pod web -o jsonpath={.status.podIPs[1].ip})]:8080")
	service := first.Run(`xebec kubectl expose pod web --port 8080 --overrides '{"spec":{"ipFamilies":["IPv6"]}}' -o jsonpath={.spec.clusterIP}`)
	reaches(first, "["+service+"]:8080")
	reaches(second, "["+service+"]:8080")

	second.Run("xebec reset --yes")
	if after := state(second); after != pristine {
		t.Errorf("before join:\n%s\nafter reset:\n%s", pristine, after)
	}
}

// Hosts without IPv4 need no flag.
func TestIPv6Only(t *testing.T) {
	if !*ipv6Only {
		t.Skip("run `make test-network`")
	}
	s := hosttest.NewSiteWith(t, true)
	first, second, third := s.AddHost(), s.AddHost(), s.AddHost()
	for _, h := range s.Hosts {
		h.Run("ip -4 address flush dev eth0")
	}
	asMaster, asNode := s.JoinLines(first.Run("xebec init", "xebec join '["))
	second.Run(asMaster)
	third.Run(asNode)
	first.Run("xebec status; xebec kubeconfig", "https://["+hosttest.Twin(second.Address).Addr().String()+"]:6443")
	runWeb(first, third)
	first.Run("xebec kubectl logs web")
	reaches(second, "["+first.Run("xebec kubectl expose pod web --port 8080 -o jsonpath={.spec.clusterIP}")+"]:8080")
}

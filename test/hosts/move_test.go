package hosts

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var moves = flag.Bool("hosts.moves", false, "run the long tests of changing addresses")

const (
	drop = "nft add table ip t; nft 'add chain ip t in { type filter hook input priority -10; }'; nft add rule ip t in "
	// dropBeacons leaves a host as if it had a router between itself and the others.
	dropBeacons = drop + "udp dport 6443 drop"
)

// runWebWithVolume is runWeb with a Service, and with a volume that holds a file.
func runWebWithVolume(h, on *hosttest.Host) (service string) {
	h.Helper()
	h.Run(fmt.Sprintf(`xebec kubectl create -f - <<END
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: web}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeSelector: {kubernetes.io/hostname: %s},
  volumes: [{name: data, persistentVolumeClaim: {claimName: web}}],
  containers: [{name: web, image: %q, args: [hello], volumeMounts: [{name: data, mountPath: /data}]}]}}
END`, on.Name, release.Image()))
	h.Run("xebec kubectl wait --for condition=Ready pod/web --timeout " + hosttest.Limit.String())
	on.Run("cd /var/lib/kubelet/plugins/volumes.xebec.io/volumes/*/data && touch precious")
	return h.Run("xebec kubectl expose pod web --port 8080 -o jsonpath={.spec.clusterIP}") + ":8080"
}

// awaitMove waits until the cluster of the site works at its hosts' present addresses.
func awaitMove(what string, master, worker *hosttest.Host, service string) {
	master.Helper()
	start := time.Now()
	master.Shows(fmt.Sprintf("xebec kubectl get pod web -o jsonpath='{.status.hostIP} {.status.conditions[?(@.type==%q)].status}'", "Ready"), worker.Address.String()+" True")
	master.Shows("xebec kubectl --request-timeout 3s get --raw /api/v1/namespaces/default/pods/web:8080/proxy/", "from pod web")
	master.Shows("xebec kubectl --request-timeout 3s logs web", "")
	master.Shows("xebec kubectl get endpointslices kubernetes -o jsonpath='{.endpoints[*].addresses}'", `"`+master.Address.String()+`"`)
	// The worker hears of a change.
	label := fmt.Sprint("step-", start.UnixNano())
	master.Shows("xebec kubectl create service clusterip "+label+" --tcp 80 --dry-run=client -o json | xebec kubectl apply -f -", label)
	worker.Shows("nft list ruleset", master.Run("xebec kubectl get service "+label+" -o jsonpath={.spec.clusterIP}"))
	reaches(worker, service)
	worker.Shows("ls /proc/$(pgrep -f '^/xebec hello')/root/data", "precious")
	master.Shows("xebec status --check", master.Address.String())
	master.Logf("%s: the cluster works after %s", what, time.Since(start).Round(time.Second))
}

// powerCycle gives the hosts other addresses while they are off, and starts them as systemd would.
func powerCycle(hosts []*hosttest.Host, to ...netip.Addr) {
	for _, h := range hosts {
		h.Run("ip link delete eth0") // The old namespace may linger, and would answer for the address.
		h.PowerOff()
	}
	for i, h := range hosts {
		h.Address = to[i]
		h.PowerOn()
	}
	for _, h := range hosts {
		h.Run("xebec start")
	}
}

func TestOnlyMasterAndWorkerMove(t *testing.T) {
	s := hosttest.NewSite(t)
	master, worker := s.AddHost(), s.AddHost()
	others := slices.DeleteFunc(bootstrap.AddonNames(), func(name string) bool { return name == "volumes" })
	_, join := s.JoinLines(master.Run("xebec init --no-node --disable " + strings.Join(others, ",")))
	// As on a Vagrant machine, the default route leads to an interface that no other host reaches.
	worker.Run(`ip link add nat0 type veth peer name nat1; ip address add 192.0.2.15/24 dev nat0
		ip link set nat0 up; ip link set nat1 up; ip route replace default via 192.0.2.2`)
	if out := worker.Run(join, "("+worker.Address.String()+")"); strings.Contains(out, "does not reach") {
		t.Errorf("join warns without cause:\n%s", out)
	}
	service := runWebWithVolume(master, worker)

	first, second := master.Address, worker.Address
	master.Renumber(second)
	worker.Renumber(first)
	awaitMove("a swap while they run", master, worker, service)
	master.Run("xebec kubectl get pod web -o jsonpath='{.status.containerStatuses[0].restartCount} restarts'", "0 restarts")
	master.Run("xebec kubeconfig", "tls-server-name: kubernetes") // The worker has a certificate for the old address.
	if !*moves {
		return
	}

	worker.Renumber(spare(s, 1))
	awaitMove("the worker alone", master, worker, service)
	worker.Run(dropBeacons)
	master.Renumber(spare(s, 2))
	awaitMove("the master alone, without beacons", master, worker, service)
	powerCycle(s.Hosts, spare(s, 3), spare(s, 4))
	awaitMove("both while they are off", master, worker, service)

	worker.Address = spare(s, 5)
	move := "xebec move --address " + worker.Address.String()
	worker.Fails(move, "an interface of this host has")
	worker.Fails("mkdir -p /etc/xebec; echo 'max-pods: -1' >/etc/xebec/config.yaml; xebec move --masters "+master.Address.String(), "--max-pods")
	worker.Run("rm /etc/xebec/config.yaml; pgrep -f '^[^ ]*xebec node'")
	worker.Fails("xebec move --masters 127.0.0.1:1", "none responds")
	worker.Run("! grep -w 127.0.0.1:1 /var/lib/xebec/host.json")
	worker.Fails("xebec move --address fd00::1", "IP families of the cluster")
	worker.Fails(join+" --address "+worker.Address.String(), move)
	worker.Run(fmt.Sprintf("ip address add %s/24 dev eth0; %s", worker.Address, move))
	awaitMove("by command", master, worker, service)
	worker.Run(drop + "tcp dport 10250 drop")
	worker.Run(master.Run("xebec token create | grep -o 'xebec join.*'"), "does not reach this host at "+worker.Address.String())
}

// The masters have all add-ons, and one of them is no node.
func TestMastersMove(t *testing.T) {
	if !*moves {
		t.Skip("run `make test-moves`")
	}
	s := hosttest.NewSite(t)
	a, b, c, worker := s.AddHost(), s.AddHost(), s.AddHost(), s.AddHost()
	asMaster, asNode := s.JoinLines(a.Run("xebec init --network vxlan"))
	b.Run(asMaster)
	c.Run(asMaster + " --no-node")
	worker.Run(asNode)
	service := runWebWithVolume(a, worker)
	await := func(what string) {
		t.Helper()
		awaitMove(what, a, worker, service)
		for _, h := range s.Hosts[:3] {
			a.Shows("xebec member list | grep "+h.Name, "//"+h.Address.String()+":2380")
		}
		a.Shows("xebec status", "3 voters, quorum 2, 3 healthy")
		reaches(b, service)
	}

	b.Renumber(spare(s, 1))
	await("one master")

	to := []netip.Addr{b.Address, c.Address, worker.Address, a.Address}
	for i, h := range s.Hosts {
		h.Renumber(to[i])
	}
	await("each takes the address of the next")

	for _, h := range s.Hosts {
		h.Run(dropBeacons + "; xebec stop")
	}
	for i, h := range s.Hosts {
		h.Renumber(spare(s, byte(i+2)))
		h.Run("xebec start")
	}
	a.Run(fmt.Sprintf("xebec move --masters %s,%s", b.Address, c.Address))
	worker.Run(fmt.Sprintf("xebec move --masters %s", c.Address))
	await("all, with routers between them")
}

func TestRecoveryAfterAMove(t *testing.T) {
	if !*moves {
		t.Skip("run `make test-moves`")
	}
	s := hosttest.NewSite(t)
	a, b, c := s.AddHost(), s.AddHost(), s.AddHost()
	asMaster, _ := s.JoinLines(a.Run("xebec init --no-node" + noAddons))
	b.Run(asMaster + " --no-node")
	c.Run(asMaster + " --no-node")
	a.Shows("xebec status", "3 voters, quorum 2, 3 healthy")
	b.Run("xebec stop")
	c.Run("xebec stop")
	a.Renumber(spare(s, 1))
	a.Shows("cat /var/lib/xebec/host.json", a.Address.String())
	a.Run("xebec recover --yes; xebec kubectl create configmap later", "The cluster is recovered")
	c.Run("xebec move --masters " + a.Address.String())
	c.Shows("xebec kubectl --context xebec --request-timeout 3s get configmap later", "later")
	a.Shows("xebec member list | grep "+c.Name, c.Address.String())
}

// A copy of a master's disk must not take over while the original runs.
func TestCopyOfAHost(t *testing.T) {
	if !*moves {
		t.Skip("run `make test-moves`")
	}
	s := hosttest.NewSite(t)
	master, worker, copied := s.AddHost(), s.AddHost(), s.AddHost()
	_, join := s.JoinLines(master.Run("xebec init --no-node" + noAddons))
	worker.Run(join)
	for _, h := range []*hosttest.Host{master, worker} {
		tar := h.Command("tar -C /var/lib -c --exclude xebec/services --exclude xebec/node/containerd --exclude xebec/server/store xebec")
		untar := copied.Command("rm -rf /var/lib/xebec; tar -C /var/lib -x")
		var err error
		untar.Stdin, err = tar.StdoutPipe()
		s.Must(err)
		s.Must(tar.Start())
		s.Must(untar.Run())
		_ = tar.Wait() // A file may change meanwhile.
		copied.Fails("xebec start", "this host is a copy of "+h.Name)
	}
}

func TestMoveWithIPv6(t *testing.T) {
	if !*moves {
		t.Skip("run `make test-moves`")
	}
	s := hosttest.NewSiteWith(t, true)
	master, worker := s.AddHost(), s.AddHost()
	for _, h := range s.Hosts {
		h.Run("ip -4 address flush dev eth0")
	}
	_, join := s.JoinLines(master.Run("xebec init" + noAddons))
	worker.Run(join)
	runWeb(master, worker)
	for i, h := range s.Hosts {
		h.Run(fmt.Sprintf("ip address del %s dev eth0; ip address add fd00:77::%d/64 dev eth0", hosttest.Twin(h.Address), i+1))
	}
	master.Shows("xebec kubectl get pod web -o jsonpath={.status.hostIP}", "fd00:77::2")
	master.Shows("xebec kubectl --request-timeout 3s logs web", "")
	reaches(master, "[$(xebec kubectl get pod web -o jsonpath={.status.podIP})]:8080")
}

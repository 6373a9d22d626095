package preflight

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
)

// testHost is a healthy host about to join. It has its own network and mount namespaces, a link to
// a master in another namespace, and a fake file tree that describes the kernel.
type testHost struct {
	*testing.T
	Config
	system
}

func newHost(t *testing.T) *testHost {
	h := &testHost{T: t}
	h.system = system{root: t.TempDir(), timeout: time.Minute}
	h.Config = Config{
		Name: "host-2", Address: netip.MustParseAddr("192.0.2.2"), Dir: t.TempDir(), RuntimeDir: h.path("runtime"),
		Node: true, Ports: []int{6443, 10250},
		PodRanges: dualstack.Ranges{netip.MustParsePrefix("10.244.0.0/16")}, ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")},
		Cluster: &Cluster{Hosts: []Host{{"host-1", netip.MustParseAddr("192.0.2.1")}}, Endpoints: []string{"192.0.2.1:6443"}},
	}

	namespacetest.Enter(t)
	master := h.namespace()
	h.listen(":6443")
	namespacetest.Enter(t)
	own := h.namespace()
	h.ip(fmt.Sprintf("link add eth0 type veth peer name eth1 netns /proc/%d/fd/%d", os.Getpid(), master))
	h.must(netns.Set(master))
	h.ip("addr add 192.0.2.1/24 dev eth1", "link set eth1 up")
	h.must(netns.Set(own))
	h.ip("addr add 192.0.2.2/24 dev eth0", "link set eth0 up", "link set lo up")
	h.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		runtime.LockOSThread() // never unlocked: the thread ends with the probe's goroutine
		if err := netns.Set(own); err != nil {
			return nil, err
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}

	h.must(unix.Unshare(unix.CLONE_NEWNS))
	h.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	h.mount("tmpfs", 0, "size=4g")

	h.write("proc/sys/kernel/osrelease", "6.1.0-13-amd64\n")
	h.write("sys/fs/cgroup/cgroup.controllers", "cpuset cpu io memory pids\n")
	h.write("sbin/modprobe", "")
	h.write(modulesDir+"modules.builtin", "kernel/fs/overlayfs/overlay.ko\n")
	h.writeModules("")
	for _, program := range bundle.Programs {
		h.write("runtime/"+program, "")
	}
	return h
}

const modulesDir = "lib/modules/6.1.0-13-amd64/"

func (h *testHost) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *testHost) namespace() netns.NsHandle {
	ns, err := netns.Get()
	h.must(err)
	h.Cleanup(func() { ns.Close() })
	return ns
}

func (h *testHost) ip(commands ...string) {
	h.Helper()
	for _, command := range commands {
		if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			h.Fatalf("ip %s: %v\n%s", command, err, out)
		}
	}
}

func (h *testHost) listen(address string) {
	l, err := net.Listen("tcp4", address)
	h.must(err)
	h.Cleanup(func() { l.Close() })
}

// mount puts a new file system on Dir.
func (h *testHost) mount(kind string, flags uintptr, options string) {
	dir := h.Dir
	h.must(unix.Mount(kind, dir, kind, flags, options))
	h.Cleanup(func() { h.must(unix.Unmount(dir, unix.MNT_DETACH)) })
}

func (h *testHost) write(name, text string) {
	h.must(os.MkdirAll(filepath.Dir(h.path(name)), 0o755))
	h.must(os.WriteFile(h.path(name), []byte(text), 0o755))
}

func (h *testHost) remove(name string) { h.must(os.RemoveAll(h.path(name))) }

// writeModules makes all of a node's modules loadable, except one.
func (h *testHost) writeModules(except string) {
	var index strings.Builder
	for _, m := range nodeModules {
		if m.name != except {
			fmt.Fprintf(&index, "kernel/net/%s.ko.xz: kernel/lib/libcrc32c.ko.xz\n", m.name)
		}
	}
	h.write(modulesDir+"modules.dep", index.String())
}

func (h *testHost) process(pid, name, network string) {
	h.write("proc/"+pid+"/comm", name+"\n")
	h.must(os.Mkdir(h.path("proc/"+pid+"/ns"), 0o755))
	h.must(os.Symlink(network, h.path("proc/"+pid+"/ns/net")))
}

func (h *testHost) dropAll(hook *nftables.ChainHook) {
	var conn nftables.Conn
	drop := nftables.ChainPolicyDrop
	table := conn.AddTable(&nftables.Table{Name: "mine", Family: nftables.TableFamilyINet})
	conn.AddChain(&nftables.Chain{Name: "strict", Table: table, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityFilter, Policy: &drop})
	h.must(conn.Flush())
}

// sandboxed turns the host into a laptop that runs `xebec up`.
func (h *testHost) sandboxed() {
	h.Config.Name, h.Address, h.Cluster = "", netip.Addr{}, nil
	h.Sandbox = &Sandbox{Bridge: "xebec0", Subnet: netip.MustParsePrefix("10.213.0.0/24")}
}

// floatAPI makes the host a master, and waits until the kernel reports its link as running.
func (h *testHost) floatAPI(address string) {
	h.Master, h.APIAddress = true, netip.MustParseAddr(address)
	h.must(wait.Until(h.Context(), time.Minute, func(context.Context) error { return announce.Check(netip.MustParseAddr("192.0.2.9")) }))
}

func (h *testHost) addHost(name, address string) {
	h.Cluster.Hosts = append(h.Cluster.Hosts, Host{name, netip.MustParseAddr(address)})
}

func (h *testHost) run() ([]string, error) { return run(h.Context(), h.Config, h.system) }

func checksNamed(text string) []string {
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^ *\[([\w-]+)\]`).FindAllStringSubmatch(text, -1) {
		names = append(names, m[1])
	}
	return slices.Compact(names)
}

// Each fault is reported by its own check and by no other.
func TestFaults(t *testing.T) {
	const short = 300 * time.Millisecond // where the fault is that no answer comes
	for _, tc := range []struct {
		fault, check, want string
		seed               func(*testHost)
	}{
		{"not root", "root", "sudo", func(h *testHost) { h.uid = 1000 }},
		{"old kernel", "kernel", "upgrade to 5.6", func(h *testHost) {
			h.write("proc/sys/kernel/osrelease", "4.19.0")
		}},
		{"no cgroups", "cgroups", "mount -t cgroup2", func(h *testHost) { h.remove("sys/fs/cgroup") }},
		{"no memory controller", "cgroups", "cgroup_enable=memory", func(h *testHost) {
			h.write("sys/fs/cgroup/cgroup.controllers", "cpuset cpu pids")
		}},
		{"no pids hierarchy in v1", "cgroups", "controller pids", func(h *testHost) {
			h.remove("sys/fs/cgroup")
			for _, controller := range []string{"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer"} {
				h.write("sys/fs/cgroup/"+controller+"/cgroup.procs", "")
			}
		}},
		{"module not installed", "modules", "lacks the modules br_netfilter:", func(h *testHost) { h.writeModules("br_netfilter") }},
		{"no overlay", "modules", "lacks the modules overlay:", func(h *testHost) { h.write(modulesDir+"modules.builtin", "kernel/fs/ext4.ko") }},
		{"module disabled", "modules", "/etc/modprobe.d/cis.conf", func(h *testHost) {
			h.write("etc/modprobe.d/cis.conf", "install br-netfilter /bin/false\n")
		}},
		{"loading forbidden", "modules", "modules-load.d", func(h *testHost) { h.write("proc/sys/kernel/modules_disabled", "1\n") }},
		{"no modprobe", "modules", "kmod", func(h *testHost) { h.remove("sbin") }},
		{"IPv6 disabled", "ipv6", "disable_ipv6 to 0", func(h *testHost) { h.dualStack(); h.write(disableIPv6, "1\n") }},
		{"kernel without IPv6", "ipv6", "ipv6.disable=1", func(h *testHost) { h.dualStack(); h.remove(disableIPv6) }},
		{"foreign second address", "address", "2001:db8::2 on eth0", func(h *testHost) {
			h.dualStack()
			h.SecondaryAddress = netip.MustParseAddr("2001:db8::9")
		}},
		{"IPv6 range routed", "ranges", "route to fd00:10:244:5::/64", func(h *testHost) { h.dualStack(); h.ip("route add fd00:10:244:5::/64 dev eth0") }},
		{"invalid name", "name", "--name", func(h *testHost) { h.Config.Name = "My_Host" }},
		{"localhost", "name", "--name", func(h *testHost) { h.Config.Name = "localhost.localdomain" }},
		{"duplicate name", "name", "at 192.0.2.1", func(h *testHost) { h.Config.Name = "host-1" }},
		{"duplicate address", "address", `"host-3"`, func(h *testHost) { h.addHost("host-3", "192.0.2.2") }},
		{"foreign address", "address", "192.0.2.2 on eth0", func(h *testHost) { h.Address = netip.MustParseAddr("192.0.2.9") }},
		{"loopback address", "address", "--address", func(h *testHost) { h.Address = netip.MustParseAddr("127.0.0.1") }},
		{"interface down", "address", "ip link set eth0 up", func(h *testHost) { h.Cluster = nil; h.ip("link set eth0 down") }},
		{"port in use", "ports", fmt.Sprintf("10250 is in use by preflight.test (pid %d)", os.Getpid()), func(h *testHost) { h.listen(":10250") }},
		{"port in use on loopback", "ports", "6443 is in use", func(h *testHost) { h.listen("127.0.0.1:6443") }},
		{"ranges overlap", "ranges", "--service-cluster-ip-range", func(h *testHost) {
			h.Cluster, h.ServiceRanges[0] = nil, netip.MustParsePrefix("10.244.128.0/20")
		}},
		{"pod range on an interface", "ranges", "10.244.3.1/24 of the interface cni0", func(h *testHost) {
			h.ip("link add cni0 type bridge", "addr add 10.244.3.1/24 dev cni0")
		}},
		{"service range routed", "ranges", "route to 10.96.5.0/24", func(h *testHost) { h.ip("route add 10.96.5.0/24 via 192.0.2.1") }},
		{"subnet in use", "ranges", "--subnet", func(h *testHost) { h.sandboxed(); h.ip("addr add 10.213.0.7/16 dev eth0") }},
		{"forwarding dropped", "firewall", "ip saddr 10.244.0.0/16 accept", func(h *testHost) { h.dropAll(nftables.ChainHookForward) }},
		{"input dropped", "firewall", "tcp dport 10250 accept", func(h *testHost) { h.Cluster = nil; h.dropAll(nftables.ChainHookInput) }},
		{"clock behind", "clock", "5m0s", func(h *testHost) { h.Cluster.ClockOffset = -5 * time.Minute }},
		{"port closed", "reachability", "192.0.2.1:2380 refuses", func(h *testHost) { h.Cluster.Endpoints = []string{"192.0.2.1:2380"} }},
		{"master silent", "reachability", "192.0.2.7:6443 is not reachable", func(h *testHost) {
			h.timeout, h.Cluster = short, &Cluster{Endpoints: []string{"192.0.2.7:6443"}}
		}},
		{"no route to a host", "link", "no route", func(h *testHost) { h.addHost("far", "198.51.100.1") }},
		{"jumbo frames on one side", "mtu", "9000 bytes", func(h *testHost) { h.timeout = 3 * time.Second; h.ip("link set eth0 mtu 9000") }},
		{"read-only", "filesystem", "read-only", func(h *testHost) { h.mount("tmpfs", unix.MS_RDONLY, "size=4g") }},
		{"noexec", "filesystem", "noexec", func(h *testHost) { h.mount("tmpfs", unix.MS_NOEXEC, "size=4g") }},
		{"overlay on overlay", "filesystem", "is on overlayfs", func(h *testHost) {
			for _, dir := range []string{"lower", "upper", "work"} {
				h.must(os.Mkdir(filepath.Join(h.Dir, dir), 0o755))
			}
			h.mount("overlay", 0, fmt.Sprintf("lowerdir=%s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", h.Dir))
		}},
		{"API address in use", "api-address", "in use by the host with the MAC", func(h *testHost) { h.floatAPI("192.0.2.1") }},
		{"API address on this host", "api-address", "in use by this host", func(h *testHost) {
			h.floatAPI("192.0.2.9")
			h.ip("addr add 192.0.2.9/32 dev lo")
		}},
		{"API address elsewhere", "api-address", "no Ethernet interface", func(h *testHost) { h.floatAPI("198.51.100.1"); h.Cluster = nil }},
		{"router in the pool", "pool", "router 192.0.2.1", func(h *testHost) { h.Pool = "192.0.2.0/24"; h.ip("route add default via 192.0.2.1") }},
		{"bridge in the pool", "pool", "router 10.213.0.1", func(h *testHost) { h.sandboxed(); h.Pool = "10.213.0.0/25" }},
		{"directory is a file", "filesystem", "not a directory", func(h *testHost) { h.Dir = h.path("sbin/modprobe") }},
		{"disk full", "space", "only 64 MiB", func(h *testHost) { h.mount("tmpfs", 0, "size=64m"); h.Dir += "/not/yet" }},
		{"no inodes", "space", "inodes", func(h *testHost) { h.mount("tmpfs", 0, "size=4g,nr_inodes=100") }},
		{"another kubelet", "kubelet", "k3s-server (pid 77)", func(h *testHost) {
			h.process("self", "xebec", "net:[1]")
			h.process("77", "k3s-server", "net:[1]")
		}},
		{"another network plugin", "cni", "10-flannel.conflist", func(h *testHost) { h.write("etc/cni/net.d/10-flannel.conflist", "{}") }},
		{"no runtime", "runtime", "runc", func(h *testHost) { h.remove("runtime/runc") }},
	} {
		t.Run(tc.fault, func(t *testing.T) {
			h := newHost(t)
			tc.seed(h)
			_, err := h.run()
			if err == nil || !slices.Equal(checksNamed(err.Error()), []string{tc.check}) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("want only the check %q, with %q; got %v", tc.check, tc.want, err)
			}
		})
	}
}

// Harmless conditions that look like faults produce at most a warning.
func TestHealthyHosts(t *testing.T) {
	for _, tc := range []struct {
		name, warning string
		seed          func(*testHost)
	}{
		{"fresh", "", func(*testHost) {}},
		{"joined before", "", func(h *testHost) {
			h.addHost("host-2", "192.0.2.2")
			h.write("etc/cni/net.d/10-xebec.conflist", "{}")
			h.ip("link add xebec-pods type bridge", "addr add 10.244.1.1/24 dev xebec-pods", "link set xebec-pods up",
				"route add 10.244.0.0/24 via 192.0.2.1 proto 88", "route add 10.96.0.0/16 dev eth0 proto static")
		}},
		{"up again", "", func(h *testHost) {
			h.sandboxed()
			h.write("etc/cni/net.d/10-flannel.conflist", "{}")
			h.ip("link add xebec0 type bridge", "addr add 10.213.0.1/24 dev xebec0", "link set xebec0 up", "route add blackhole 10.244.0.0/16")
		}},
		{"kubelet in a container", "", func(h *testHost) { h.process("self", "xebec", "net:[1]"); h.process("77", "kubelet", "net:[2]") }},
		{"module already loaded", "", func(h *testHost) { h.writeModules("veth"); h.write("sys/module/veth/refcnt", "0") }},
		{"module built in", "", func(h *testHost) { h.writeModules("veth"); h.write("boot/config-6.1.0-13-amd64", "#\nCONFIG_VETH=y\n") }},
		{"--network-mtu", "", func(h *testHost) { h.MTU = 1400; h.ip("link set eth0 mtu 9000") }},
		{"--network none", "", func(h *testHost) { h.OtherCNI = true; h.write("etc/cni/net.d/05-cilium.conflist", "{}") }},
		{"external runtime", "", func(h *testHost) { h.ExternalRuntime = true; h.remove("runtime") }},
		{"dedicated master on tmpfs", "filesystem", func(h *testHost) { h.Master, h.Node = true, false; h.remove("") }},
		{"pool elsewhere", "pool", func(h *testHost) { h.Pool = "198.51.100.0/28" }},
		{"modules unknown", "modules", func(h *testHost) { h.remove("lib") }},
		{"VPN", "ranges", func(h *testHost) { h.ip("route add 10.0.0.0/8 via 192.0.2.1", "route add 0.0.0.0/1 via 192.0.2.1") }},
		{"slight skew", "clock", func(h *testHost) { h.Cluster.ClockOffset = 3 * time.Second }},
		{"Podman", "cni", func(h *testHost) { h.write("etc/cni/net.d/87-podman-bridge.conflist", "{}") }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newHost(t)
			tc.seed(h)
			warnings, err := h.run()
			if got := strings.Join(checksNamed(strings.Join(warnings, "\n")), ","); err != nil || got != tc.warning {
				t.Errorf("want warnings of %q; got %q, %v", tc.warning, warnings, err)
			}
		})
	}
}

func TestAllFailuresAtOnceAndIgnore(t *testing.T) {
	h := newHost(t)
	h.listen(":6443")
	h.Cluster.ClockOffset = time.Hour
	if _, err := h.run(); err == nil || !strings.HasSuffix(err.Error(), "--ignore-preflight ports,clock") {
		t.Errorf("got %v", err)
	}
	for _, h.Ignore = range [][]string{{"ports", "clock"}, {"all"}} {
		if warnings, err := h.run(); err != nil || len(warnings) != 2 {
			t.Errorf("ignoring %v: got %q, %v", h.Ignore, warnings, err)
		}
	}
	h.Ignore = []string{"prots"}
	if _, err := h.run(); err == nil || !strings.Contains(err.Error(), `no check "prots"`) {
		t.Errorf("got %v", err)
	}
}

func TestDefaultAddress(t *testing.T) {
	h := newHost(t)
	for _, step := range []struct{ command, want string }{
		{"link add xebec-pods up type bridge", "192.0.2.2"},
		{"addr add 10.244.0.1/24 dev xebec-pods", "192.0.2.2"},
		{"addr add 198.51.100.2/24 dev eth0", "--address (192.0.2.2 on eth0, 198.51.100.2 on eth0)"},
		{"route add default via 198.51.100.1 metric 100", "198.51.100.2"},
		{"route add default via 198.51.100.1 src 192.0.2.2 metric 50", "192.0.2.2"},
		{"link del eth0", "no IPv4 address"},
	} {
		h.ip(step.command)
		got, err := DefaultAddress(dualstack.IPv4)
		if got.String() != step.want && (err == nil || !strings.Contains(err.Error(), step.want) || !strings.Contains(step.want, " ")) {
			t.Errorf("after ip %s: got %v, %v; want %s", step.command, got, err, step.want)
		}
	}
}

const disableIPv6 = "proc/sys/net/ipv6/conf/default/disable_ipv6"

func (h *testHost) dualStack() {
	namespacetest.NeedIPv6(h.T)
	h.PodRanges[1], h.ServiceRanges[1] = netip.MustParsePrefix("fd00:10:244::/48"), netip.MustParsePrefix("fd00:10:96::/112")
	h.SecondaryAddress = netip.MustParseAddr("2001:db8::2")
	h.ip("addr add 2001:db8::2/64 dev eth0 nodad")
	h.write(disableIPv6, "0\n")
	h.write("sys/module/nft_fib_ipv6/refcnt", "")
}

// Pod traffic takes a tunnel to such a host.
func TestHostBehindRouterIsAccepted(t *testing.T) {
	h := newHost(t)
	h.ip("route add default via 192.0.2.1")
	h.timeout, h.Cluster = 100*time.Millisecond, &Cluster{Hosts: []Host{{"far", netip.MustParseAddr("198.51.100.1")}}}
	if _, err := h.run(); err != nil {
		t.Error(err)
	}
}

func TestDefaultIPv6AddressIsStable(t *testing.T) {
	namespacetest.NeedIPv6(t)
	h := newHost(t)
	if _, err := DefaultAddress(dualstack.IPv6); !errors.Is(err, ErrNoAddress) {
		t.Errorf("with only a link-local address: %v", err)
	}
	h.ip("addr add 2001:db8::2/64 dev eth0 nodad", "addr add 2001:db8::3/64 dev eth0 nodad preferred_lft 0",
		"route add default via 192.0.2.1", "route add default via fe80::1 dev eth0")
	if got, err := DefaultAddress(dualstack.IPv6); got.String() != "2001:db8::2" {
		t.Errorf("got %s, %v", got, err)
	}
}

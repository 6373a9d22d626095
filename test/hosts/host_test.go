// Package hosts tests `xebec init` and `xebec join` as docs/install.md describes them, on hosts made of
// namespaces. Each host has its own /etc, /opt, /root, /run, /usr/local, /var/lib and /var/log, and
// no route out.
package hosts

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/cgroup"
	"github.com/xebec-io/xebec/internal/machine"
	"github.com/xebec-io/xebec/internal/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/hosttest"
	"github.com/xebec-io/xebec/test/program"
)

// limit is what a step may take on a busy machine.
const limit = 4 * time.Minute

// site is a network with hosts on it. The test itself is the workstation.
type site struct {
	testing.TB
	xebec, dir string
	bridge     machine.Bridge
	hosts      []*host
}

type host struct {
	*site
	name    string
	address netip.Addr
	dir     string
	machine machine.Machine
}

func newSite(t testing.TB) *site { return newSiteWith(t, false) }

// newSiteWith gives each host an IPv6 address too, if ipv6 is true.
func newSiteWith(t testing.TB, ipv6 bool) *site {
	t.Helper()
	namespacetest.Need(t)
	t.Setenv("NO_PROXY", "*")
	s := &site{TB: t, xebec: program.Xebec(t), dir: t.TempDir()}
	s.bridge = machine.Bridge{
		Name:    fmt.Sprint("xh", os.Getpid()),
		Address: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 217, byte(os.Getpid()), 1}), 24),
	}
	if ipv6 {
		namespacetest.NeedIPv6(t)
		s.bridge.IPv6 = twin(s.bridge.Address.Addr())
	}
	s.must(machine.NewBridge(s.bridge))
	t.Cleanup(func() {
		for _, h := range s.hosts {
			if t.Failed() {
				out, _ := exec.Command("sh", "-c", `tail -n 12 "$0"/log "$0"/var/lib/xebec/services/*/log`, h.dir).CombinedOutput()
				t.Logf("%s", out)
			}
			h.powerOff()
			// The kernel frees the containers' cgroups a moment after their processes.
			s.eventually("remove cgroups", func() error { return cgroup.Remove("/xebec/" + h.name) })
		}
		parents, _ := filepath.Glob("/sys/fs/cgroup/*/xebec")
		for _, parent := range append(parents, "/sys/fs/cgroup/xebec") {
			_ = os.Remove(parent) // stays if another cluster uses it
		}
		s.must(s.bridge.Remove())
	})
	return s
}

// twin returns the IPv6 address that goes with an IPv4 one.
func twin(ipv4 netip.Addr) netip.Prefix {
	a := ipv4.As4()
	return netip.MustParsePrefix(fmt.Sprintf("fd00:%d:%d:%d::%d/64", a[0], a[1], a[2], a[3]))
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) eventually(what string, check func() error) {
	s.Helper()
	if err := wait.Until(context.Background(), limit, func(context.Context) error { return check() }); err != nil {
		s.Fatalf("%s: %v", what, err)
	}
}

func (s *site) addHost() *host {
	s.Helper()
	a := s.bridge.Address.Addr().As4()
	a[3] = byte(11 + len(s.hosts))
	h := &host{site: s, name: fmt.Sprintf("%s-%d", s.bridge.Name, len(s.hosts)+1), address: netip.AddrFrom4(a)}
	h.dir = filepath.Join(s.dir, h.name)
	s.hosts = append(s.hosts, h)
	h.powerOn()
	return h
}

func (h *host) powerOn() {
	h.Helper()
	var (
		err  error
		ipv6 netip.Prefix
	)
	if h.bridge.IPv6.IsValid() {
		ipv6 = twin(h.address)
	}
	h.machine, err = machine.Start(machine.Config{
		Name: h.name, Dir: h.dir, Bridge: h.bridge.Name, Address: netip.PrefixFrom(h.address, 24), IPv6: ipv6,
		Init: hosttest.Init(h.xebec, h.name, h.dir),
	})
	h.must(err)
	h.eventually("boot", func() error { return hosttest.Booted(h.machine) })
}

// powerOff kills everything on the host at once.
func (h *host) powerOff() {
	h.Helper()
	h.must(h.machine.Kill())
	h.must(h.machine.Stop(limit))
}

func (h *host) command(script string) *exec.Cmd { return hosttest.Command(h.machine, limit, script) }

func (h *host) try(script string) (string, error) {
	out, err := h.command(script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s", h.name, script, err, out)
	}
	return string(out), err
}

// run runs a script that must succeed and print each of want.
func (h *host) run(script string, want ...string) string {
	h.Helper()
	out, err := h.try(script)
	h.must(err)
	h.contains(script, out, want)
	return out
}

// fails runs a script that must fail and print each of want.
func (h *host) fails(script string, want ...string) {
	h.Helper()
	out, err := h.try(script)
	if err == nil {
		h.Fatalf("%s succeeded:\n%s", script, out)
	}
	h.contains(script, out, want)
}

func (s *site) contains(what, out string, want []string) {
	s.Helper()
	for _, w := range want {
		if !strings.Contains(out, w) {
			s.Errorf("%s did not print %q:\n%s", what, w, out)
		}
	}
}

// shows waits until a script succeeds and prints want.
func (h *host) shows(script, want string) {
	h.Helper()
	h.eventually(script, func() error {
		out, err := h.try(script)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("no %q in:\n%s", want, out)
		}
		return err
	})
}

// joinLines returns the two lines that `xebec init` printed.
func (s *site) joinLines(out string) (master, node string) {
	s.Helper()
	lines := regexp.MustCompile(`xebec join .*`).FindAllString(out, -1)
	if len(lines) != 2 {
		s.Fatalf("init printed no two join lines:\n%s", out)
	}
	return lines[0], lines[1]
}

// state lists what Xebec changes on a host.
func (h *host) state() string {
	h.Helper()
	return h.run(`find /opt /root /run /var/lib /var/log /usr/local/bin /etc/cni /etc/xebec 2>/dev/null | grep -v /root/.kube | sort
		cut -d' ' -f2 /proc/self/mounts | sort; sed -n 's/:.*//p' /proc/net/dev; cat /proc/net/route /proc/net/fib_trie /proc/sys/net/ipv4/ip_forward
		grep . /proc/sys/net/ipv6/conf/*/forwarding /proc/sys/net/ipv6/conf/*/accept_ra 2>/dev/null; ip -6 route show root fd00::/8 2>/dev/null
		cat /proc/[0-9]*/comm 2>/dev/null | grep -E 'xebec|containerd|pause' | sort; ls -d /sys/fs/cgroup/*/xebec/` + h.name + ` 2>/dev/null || true`)
}

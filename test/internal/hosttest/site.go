package hosttest

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/program"
)

// Limit is what a step may take on a busy machine.
const Limit = waittest.Limit

// Site is a network with hosts on it and no route out. The test's own process can reach them.
type Site struct {
	testing.TB
	// Xebec is the program that hosts get when they are added.
	Xebec  string
	Dir    string
	Bridge machine.Bridge
	Hosts  []*Host
}

// Host has its own /etc, /opt, /root, /run, /usr/local/bin, /var/lib and /var/log, which are
// directories below Dir.
type Host struct {
	*Site
	Name    string
	Address netip.Addr
	Dir     string
	Machine machine.Machine
	program string // empty: none is installed

	cancelRemoval func()
}

// NewSite returns a site that is removed when the test ends.
func NewSite(t testing.TB) *Site { return NewSiteWith(t, false) }

// NewSiteWith gives each host an IPv6 address too, if ipv6 is true.
func NewSiteWith(t testing.TB, ipv6 bool) *Site {
	t.Helper()
	namespacetest.Need(t)
	t.Setenv("NO_PROXY", "*")
	s := &Site{TB: t, Xebec: program.Xebec(t), Dir: t.TempDir()}
	subnet := namespacetest.ReserveSubnet(t)
	s.Bridge = machine.Bridge{Name: subnet.Name, Address: netip.PrefixFrom(subnet.Host(1), 24)}
	if ipv6 {
		namespacetest.NeedIPv6(t)
		s.Bridge.IPv6 = Twin(s.Bridge.Address.Addr())
	}
	s.Must(machine.NewBridge(s.Bridge))
	namespacetest.IfKilled(t, `ip link delete "$1"`, s.Bridge.Name)
	t.Cleanup(func() {
		for _, h := range s.Hosts {
			if t.Failed() {
				out, _ := exec.Command("sh", "-c", `tail -n 12 "$0"/log "$0"/var/lib/xebec/services/*/log`, h.Dir).CombinedOutput()
				t.Logf("%s", out)
			}
			h.PowerOff()
			h.removeCgroups()
		}
		parents, _ := filepath.Glob("/sys/fs/cgroup/*/xebec")
		for _, parent := range append(parents, "/sys/fs/cgroup/xebec") {
			_ = os.Remove(parent) // stays if another cluster uses it
		}
		s.Must(s.Bridge.Remove())
	})
	return s
}

// Twin returns the IPv6 address that goes with an IPv4 one.
func Twin(ipv4 netip.Addr) netip.Prefix {
	a := ipv4.As4()
	return netip.MustParsePrefix(fmt.Sprintf("fd00:%d:%d:%d::%d/64", a[0], a[1], a[2], a[3]))
}

// Must ends the test if there is an error.
func (s *Site) Must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// Eventually waits until check succeeds.
func (s *Site) Eventually(what string, check func() error) {
	s.Helper()
	waittest.Until(s, what, check)
}

// AddHost boots a host with s.Xebec mounted at /usr/local/bin/xebec, where it cannot be replaced.
func (s *Site) AddHost() *Host {
	s.Helper()
	return s.add(s.Xebec)
}

// AddBareHost boots a host whose /usr/local/bin is empty and writable.
func (s *Site) AddBareHost() *Host {
	s.Helper()
	return s.add("")
}

// AddHostWith boots a host with a copy of a program and of the runtime, which an upgrade can replace.
func (s *Site) AddHostWith(program string) *Host {
	s.Helper()
	h := s.AddBareHost()
	bin := filepath.Join(h.Dir, "bin")
	s.Must(exec.Command("cp", program, filepath.Join(bin, "xebec")).Run())
	s.Must(os.Mkdir(filepath.Join(bin, "runtime"), 0o755))
	for _, name := range bundle.Programs {
		s.Must(exec.Command("cp", "../../dist/runtime/"+name, filepath.Join(bin, "runtime")).Run())
	}
	return h
}

func (s *Site) add(program string) *Host {
	s.Helper()
	a := s.Bridge.Address.Addr().As4()
	a[3] = byte(11 + len(s.Hosts))
	h := &Host{Site: s, Name: fmt.Sprintf("%s-%d", s.Bridge.Name, len(s.Hosts)+1), Address: netip.AddrFrom4(a), program: program}
	h.Dir = filepath.Join(s.Dir, h.Name)
	s.Hosts = append(s.Hosts, h)
	h.PowerOn()
	return h
}

// PowerOn boots the host. It starts no services.
func (h *Host) PowerOn() {
	h.Helper()
	c := machine.Config{
		Name: h.Name, Dir: h.Dir, Bridge: h.Bridge.Name, Address: netip.PrefixFrom(h.Address, 24),
		Init: Init(h.program, h.Name, h.Dir),
	}
	if h.program == "" {
		c.Init = append(Init(h.Xebec, h.Name, h.Dir), "bare")
	}
	if h.Bridge.IPv6.IsValid() {
		c.IPv6 = Twin(h.Address)
	}
	var err error
	h.Machine, err = machine.Start(c)
	h.Must(err)
	const remove = `kill -9 "$1"; timeout 60 tail --pid="$1" -f /dev/null; rm -rf --one-file-system "$2"
		find /sys/fs/cgroup/*/xebec/"$3" /sys/fs/cgroup/xebec/"$3" -type d -delete`
	h.cancelRemoval = namespacetest.IfKilled(h.TB, remove, fmt.Sprint(h.Machine.PID), h.Dir, h.Name)
	h.Eventually("boot", func() error { return Booted(h.Machine) })
}

// PowerOff kills everything on the host at once.
func (h *Host) PowerOff() {
	h.Helper()
	h.cancelRemoval()
	h.Must(h.Machine.Kill())
	h.Must(h.Machine.Stop(Limit))
}

// Renumber gives a running host another address in place of its own, as a DHCP client does.
func (h *Host) Renumber(to netip.Addr) {
	h.Helper()
	h.Run(fmt.Sprintf("ip address del %s/24 dev eth0 && ip address add %s/24 dev eth0 && ip route replace default via %s", h.Address, to, h.Bridge.Address.Addr()))
	h.Address = to
}

// Reinstall boots the host with an empty disk.
func (h *Host) Reinstall() {
	h.Helper()
	if h.Machine.Alive() {
		// Closing sockets can keep the old network namespace alive, and it would answer for the address.
		h.Run("ip link delete eth0")
	}
	h.PowerOff()
	h.removeCgroups()
	h.Must(os.RemoveAll(h.Dir))
	h.PowerOn()
}

func (h *Host) removeCgroups() {
	h.Helper()
	// The kernel frees the containers' cgroups a moment after their processes.
	h.Eventually("remove cgroups", func() error { return cgroup.Remove("/xebec/" + h.Name) })
}

// Command returns a command that runs a script on the host.
func (h *Host) Command(script string) *exec.Cmd { return Command(h.Machine, Limit, script) }

// Try runs a script and returns all its output.
func (h *Host) Try(script string) (string, error) {
	out, err := h.Command(script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s", h.Name, script, err, out)
	}
	return string(out), err
}

// Run runs a script that must succeed and print each of want.
func (h *Host) Run(script string, want ...string) string {
	h.Helper()
	out, err := h.Try(script)
	h.Must(err)
	h.Contains(script, out, want)
	return out
}

// Fails runs a script that must fail and print each of want.
func (h *Host) Fails(script string, want ...string) {
	h.Helper()
	out, err := h.Try(script)
	if err == nil {
		h.Fatalf("%s succeeded:\n%s", script, out)
	}
	h.Contains(script, out, want)
}

// Contains checks that the output of what has each of want.
func (s *Site) Contains(what, out string, want []string) {
	s.Helper()
	for _, w := range want {
		if !strings.Contains(out, w) {
			s.Errorf("%s did not print %q:\n%s", what, w, out)
		}
	}
}

// Shows waits until a script succeeds and prints want.
func (h *Host) Shows(script, want string) {
	h.Helper()
	h.Eventually(script, func() error {
		out, err := h.Try(script)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("no %q in:\n%s", want, out)
		}
		return err
	})
}

// JoinLines returns the two lines that `xebec init` printed.
func (s *Site) JoinLines(out string) (master, node string) {
	s.Helper()
	lines := regexp.MustCompile(`xebec join .*`).FindAllString(out, -1)
	if len(lines) != 2 {
		s.Fatalf("init printed no two join lines:\n%s", out)
	}
	return lines[0], lines[1]
}

package announce

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

var addresses = []netip.Addr{netip.MustParseAddr("192.0.2.100"), netip.MustParseAddr("2001:db8::100")}

// hostVariable makes the test program an announcer: "NAME ASSIGN".
const hostVariable = "XEBEC_TEST_ANNOUNCER"

func TestMain(m *testing.M) {
	name, assign, isHost := strings.Cut(os.Getenv(hostVariable), " ")
	if !isHost {
		os.Exit(m.Run())
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	a := New(Config{Name: name, Assign: assign == "true", Logger: slog.Default().With("host", name)})
	a.Set([]Candidacy{{Address: addresses[0]}, {Address: addresses[1]}, {Address: netip.MustParseAddr("198.51.100.1")}})
	if err := a.Run(ctx); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

// lab is a bridge with hosts in namespaces. The test's thread is the client, in the bridge's namespace.
type lab struct {
	testing.TB
	bridge *netlink.Bridge
	assign bool
	hosts  []*labHost
}

type labHost struct {
	name    string
	mac     net.HardwareAddr
	ns      netns.NsHandle
	kernel  *netlink.Handle
	port    netlink.Link
	process *exec.Cmd
}

func newLab(t testing.TB, assign bool) *lab {
	namespacetest.NeedIPv6(t)
	namespacetest.Enter(t)
	l := &lab{TB: t, assign: assign, bridge: &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0", HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}}}}
	l.must(netlink.LinkAdd(l.bridge))
	l.configure(&netlink.Handle{}, "br0", 1)
	own, err := netns.Get()
	l.must(err)
	defer own.Close()
	for i := range 3 {
		h := &labHost{name: fmt.Sprint("h", i), mac: net.HardwareAddr{2, 0, 0, 0, 0, byte(10 + i)}}
		h.ns, err = netns.New()
		l.must(errors.Join(err, netns.Set(own)))
		h.kernel, err = netlink.NewHandleAt(h.ns)
		l.must(err)
		h.port = &netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: h.name, MasterIndex: l.bridge.Index, Flags: net.FlagUp, TxQLen: -1}, PeerTxQLen: -1,
			PeerName: "eth0", PeerHardwareAddr: h.mac, PeerNamespace: netlink.NsFd(h.ns),
		}
		l.must(netlink.LinkAdd(h.port))
		l.configure(h.kernel, "eth0", 10+i)
		l.start(h)
		t.Cleanup(func() {
			l.stop(h, syscall.SIGKILL)
			h.kernel.Close()
			h.ns.Close()
		})
		l.hosts = append(l.hosts, h)
	}
	return l
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *lab) configure(kernel *netlink.Handle, device string, number int) {
	link, err := kernel.LinkByName(device)
	l.must(err)
	for _, format := range []string{"192.0.2.%d/24", "2001:db8::%d/64"} {
		a, err := netlink.ParseAddr(fmt.Sprintf(format, number))
		l.must(err)
		a.Flags = syscall.IFA_F_NODAD
		l.must(kernel.AddrAdd(link, a))
	}
	l.must(kernel.LinkSetUp(link))
}

// start runs the host's announcer. A child inherits the namespace of the thread that starts it.
func (l *lab) start(h *labHost) {
	own, err := netns.Get()
	l.must(err)
	defer own.Close()
	h.process = exec.Command("/proc/self/exe")
	h.process.Env = append(os.Environ(), fmt.Sprint(hostVariable, "=", h.name, " ", l.assign))
	h.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if _, isTest := l.TB.(*testing.T); isTest {
		h.process.Stdout = l.Output()
		h.process.Stderr = h.process.Stdout
	}
	l.must(netns.Set(h.ns))
	l.must(errors.Join(h.process.Start(), netns.Set(own)))
}

func (l *lab) stop(h *labHost, signal syscall.Signal) {
	if h.process.ProcessState == nil {
		l.must(h.process.Process.Signal(signal))
		if err := h.process.Wait(); signal == syscall.SIGTERM {
			l.must(err)
		}
	}
}

func (l *lab) hostAt(mac net.HardwareAddr) *labHost {
	if i := slices.IndexFunc(l.hosts, func(h *labHost) bool { return bytes.Equal(h.mac, mac) }); i >= 0 {
		return l.hosts[i]
	}
	return nil
}

// cached returns the host in the client kernel's neighbor cache, or nil.
func (l *lab) cached(a netip.Addr) *labHost {
	neighbors, _ := netlink.NeighList(l.bridge.Index, netlink.FAMILY_ALL) // the callers try again
	for _, n := range neighbors {
		if n.IP.Equal(a.AsSlice()) {
			return l.hostAt(n.HardwareAddr)
		}
	}
	return nil
}

// resolve makes the client's kernel ask for an address, and returns the host that it finds.
func (l *lab) resolve(a netip.Addr) (h *labHost) {
	l.Helper()
	_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: l.bridge.Index, IP: a.AsSlice()}) // there may be none
	waittest.Retry(l, func(context.Context) error {
		if h = l.cached(a); h != nil {
			return nil
		}
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 9)))
		if err == nil {
			_, err = conn.Write(nil)
			conn.Close()
		}
		return errors.Join(err, fmt.Errorf("%s is not resolved", a))
	})
	return h
}

// answering returns the hosts that answer one probe, or announce the address meanwhile.
func (l *lab) answering(a netip.Addr) map[*labHost]bool {
	device := net.Interface{Index: l.bridge.Index, Name: l.bridge.Name, HardwareAddr: l.bridge.HardwareAddr}
	question, err := probe(a, device.HardwareAddr)
	l.must(err)
	conn, err := listen(&device, question.etherType)
	l.must(err)
	defer conn.Close()
	l.must(errors.Join(transmit(conn, question), conn.SetReadDeadline(time.Now().Add(200*time.Millisecond))))
	hosts := map[*labHost]bool{}
	_ = receive(conn, func(b []byte, from net.HardwareAddr) { // ends with the deadline
		parse := parseNDP
		if a.Is4() {
			parse = parseARP
		}
		if p, ok := parse(b); ok && !p.question && p.address == a {
			hosts[l.hostAt(from)] = true
		}
	})
	return hosts
}

// settled waits until exactly one host answers, which is not gone and which the client's cache has.
// The client sends nothing to an address that it has cached, so only announcements change its cache.
func (l *lab) settled(a netip.Addr, gone *labHost) (h *labHost) {
	l.Helper()
	waittest.Retry(l, func(context.Context) error {
		if h = l.cached(a); h == nil { // The kernel has expired the entry, as it may on a slow machine.
			h = l.resolve(a)
		}
		if h == gone {
			return fmt.Errorf("the client's entry for %s has not changed", a)
		}
		if hosts := l.answering(a); len(hosts) != 1 || !hosts[h] {
			return fmt.Errorf("%d hosts answer for %s; the cached one does: %t", len(hosts), a, hosts[h])
		}
		return nil
	})
	return h
}

func (l *lab) assigned(h *labHost, a netip.Addr) bool {
	list, err := h.kernel.AddrList(nil, netlink.FAMILY_ALL)
	for errors.Is(err, netlink.ErrDumpInterrupted) {
		list, err = h.kernel.AddrList(nil, netlink.FAMILY_ALL)
	}
	l.must(err)
	return slices.ContainsFunc(list, func(entry netlink.Addr) bool { return entry.IP.Equal(a.AsSlice()) })
}

func eachFamily(t *testing.T, assign bool, test func(*lab, netip.Addr)) {
	t.Parallel()
	for _, a := range addresses {
		t.Run(a.String(), func(t *testing.T) {
			t.Parallel()
			test(newLab(t, assign), a)
		})
	}
}

func TestTakeover(t *testing.T) {
	eachFamily(t, false, func(l *lab, a netip.Addr) {
		l.resolve(a)
		first := l.settled(a, nil)

		// A port outside the bridge keeps its carrier, so the host does not notice.
		l.must(netlink.LinkSetNoMaster(first.port))
		l.settled(a, first)
		l.must(netlink.LinkSetMaster(first.port, l.bridge))
		healed := l.settled(a, nil)

		l.must(netlink.LinkSetDown(healed.port))
		second := l.settled(a, healed)
		l.must(netlink.LinkSetUp(healed.port))
		for _, h := range l.hosts {
			if h != healed {
				l.stop(h, syscall.SIGKILL)
			}
		}
		l.settled(a, second)
		if l.resolve(a) != healed || l.assigned(healed, a) {
			l.Errorf("%s should answer for %s without having it", healed.name, a)
		}
	})
}

func TestAssignedAddress(t *testing.T) {
	eachFamily(t, true, func(l *lab, a netip.Addr) {
		onlyAt := func(holder *labHost) {
			l.Helper()
			waittest.Retry(l, func(context.Context) error {
				for _, h := range l.hosts {
					if l.assigned(h, a) != (h == holder) {
						return fmt.Errorf("%s has %s: %t", h.name, a, h != holder)
					}
				}
				return nil
			})
		}
		l.resolve(a)
		first := l.settled(a, nil)
		l.stop(first, syscall.SIGKILL)
		second := l.settled(a, first)
		l.start(first)
		for _, h := range l.hosts {
			if h != second {
				l.stop(h, syscall.SIGKILL)
			}
		}
		onlyAt(second)
		if l.stop(second, syscall.SIGTERM); l.assigned(second, a) {
			l.Errorf("%s keeps %s after a clean stop", second.name, a)
		}
	})
}

func TestCheckAndProbe(t *testing.T) {
	t.Parallel()
	l := newLab(t, false)
	waittest.Retry(l, func(context.Context) error { return Check(addresses[0]) })
	for text, want := range map[string]string{
		"192.0.2.1": "own address", "192.0.2.0": "network or broadcast", "192.0.2.255": "network or broadcast",
		"198.51.100.1": "no Ethernet interface", "127.0.0.2": "no Ethernet interface", "2001:db8::99": "<nil>",
	} {
		if got := fmt.Sprint(Check(netip.MustParseAddr(text))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]*labHost{"192.0.2.11": l.hosts[1], "2001:db8::12": l.hosts[2], "192.0.2.99": nil} {
		waittest.Retry(l, func(context.Context) error {
			owner, err := Probe(t.Context(), netip.MustParseAddr(text))
			if err == nil && l.hostAt(owner) != want {
				err = fmt.Errorf("%s is at %q", text, owner)
			}
			return err
		})
	}
}

// BenchmarkTakeover measures the time from the death of the holder until a client's kernel has the MAC
// address of the next one.
func BenchmarkTakeover(b *testing.B) {
	for _, a := range addresses {
		b.Run(a.String(), func(b *testing.B) {
			l := newLab(b, false)
			l.resolve(a)
			var times []time.Duration
			for b.Loop() {
				holder := l.settled(a, nil)
				start := time.Now()
				l.stop(holder, syscall.SIGKILL)
				for l.cached(a) == holder {
					if time.Sleep(2 * time.Millisecond); time.Since(start) > time.Minute {
						b.Fatal("no host took over")
					}
				}
				times = append(times, time.Since(start))
				l.start(holder)
			}
			slices.Sort(times)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(times[len(times)/2].Seconds(), "median-s")
			b.ReportMetric(times[len(times)-1].Seconds(), "max-s")
		})
	}
}

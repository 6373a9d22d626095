package fault

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// network is a few hosts on a bridge. The hosts, the bridge and the clients each have a network
// namespace, with no route to this machine or beyond.
type network struct {
	home  namespace // of the bridge and the clients
	hosts []*host
}

// host is one place on the network.
type host struct {
	namespace
	address netip.Addr

	mu      sync.Mutex // guards the rest
	filter  *nftables.Conn
	chain   *nftables.Chain
	refused []netip.Addr // whose packets are dropped here
}

type namespace struct{ netns.NsHandle }

func newNetwork(t *testing.T, hosts int) *network {
	t.Helper()
	n := &network{home: newNamespace(t)}
	home := n.home.links(t)
	check(t, home.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "bridge"}}))
	bridge, err := home.LinkByName("bridge")
	check(t, err)
	check(t, home.AddrAdd(bridge, addressOf(netip.MustParseAddr("10.0.0.254"))))
	check(t, home.LinkSetUp(bridge))
	for i := range hosts {
		h := &host{namespace: newNamespace(t), address: netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + i)})}
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MasterIndex = fmt.Sprintf("host%d", i), bridge.Attrs().Index
		check(t, home.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: "eth0", PeerNamespace: netlink.NsFd(h.NsHandle)}))
		outer, err := home.LinkByName(attrs.Name)
		check(t, err)
		check(t, home.LinkSetUp(outer))
		inside := h.links(t)
		eth0, err := inside.LinkByName("eth0")
		check(t, err)
		check(t, inside.AddrAdd(eth0, addressOf(h.address)))
		check(t, inside.LinkSetUp(eth0))
		lo, err := inside.LinkByName("lo")
		check(t, err)
		check(t, inside.LinkSetUp(lo))
		check(t, h.prepareFilter())
		n.hosts = append(n.hosts, h)
	}
	return n
}

func addressOf(a netip.Addr) *netlink.Addr {
	return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(24, 32)}}
}

func newNamespace(t *testing.T) namespace {
	t.Helper()
	var ns netns.NsHandle
	check(t, elsewhere(func() (err error) {
		ns, err = netns.New()
		return err
	}))
	t.Cleanup(func() { ns.Close() })
	return namespace{ns}
}

// elsewhere runs f on a thread that returns to this machine's own network afterwards.
func elsewhere(f func() error) error {
	runtime.LockOSThread()
	here, err := netns.Get()
	if err != nil {
		return err
	}
	defer here.Close()
	err = f()
	if back := netns.Set(here); back != nil {
		return errors.Join(err, back) // the thread stays locked, and ends with the goroutine
	}
	runtime.UnlockOSThread()
	return err
}

// do runs f in the namespace, on the caller's thread.
func (n namespace) do(f func() error) error {
	return elsewhere(func() error {
		if err := netns.Set(n.NsHandle); err != nil {
			return err
		}
		return f()
	})
}

func (n namespace) links(t *testing.T) *netlink.Handle {
	t.Helper()
	h, err := netlink.NewHandleAt(n.NsHandle)
	check(t, err)
	t.Cleanup(h.Close)
	return h
}

// start starts a process in the namespace.
func (n namespace) start(cmd *exec.Cmd) error { return n.do(cmd.Start) }

// dial is for gRPC: a socket stays where it was made.
func (n namespace) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	err = n.do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

func (h *host) prepareFilter() error {
	var err error
	if h.filter, err = nftables.New(nftables.WithNetNSFd(int(h.NsHandle))); err != nil {
		return err
	}
	table := h.filter.AddTable(&nftables.Table{Name: "faults", Family: nftables.TableFamilyIPv4})
	h.chain = h.filter.AddChain(&nftables.Chain{
		Table: table, Name: "in", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	return h.filter.Flush()
}

// refuse drops or admits the packets from another host. It does not affect the other direction.
func (h *host) refuse(from netip.Addr, on bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refused = slices.DeleteFunc(h.refused, func(a netip.Addr) bool { return a == from })
	if on {
		h.refused = append(h.refused, from)
	}
	h.filter.FlushChain(h.chain)
	for _, a := range h.refused {
		h.filter.AddRule(&nftables.Rule{Table: h.chain.Table, Chain: h.chain, Exprs: []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4}, // the source address
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: a.AsSlice()},
			&expr.Verdict{Kind: expr.VerdictDrop},
		}})
	}
	return h.filter.Flush()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

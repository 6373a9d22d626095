package ipvs

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/proxy/rules"
)

// model is IPVS as far as the balancer depends on it.
type model struct {
	*testing.T
	servers servers
	busy    map[netip.AddrPort]bool // endpoints with connections
	fail    func() bool             // is asked before and after each call
}

func (m *model) close() {}

func (m *model) read() (servers, []step, error) {
	if m.fail() {
		return nil, nil, errors.New("timeout")
	}
	all := servers{}
	var idle []step
	for at, s := range m.servers {
		all[at] = &server{s.settings, maps.Clone(s.weights)}
		for e := range s.weights {
			if !m.busy[e] {
				idle = append(idle, step{verb: deleteEndpoint, at: at, endpoint: e})
			}
		}
	}
	return all, idle, nil
}

func (m *model) do(s step) error {
	if m.fail() {
		return errors.New("timeout")
	}
	have := m.servers[s.at]
	if (have == nil) != (s.verb == addServer) {
		m.Fatalf("%+v: the server is %v", s, have)
	}
	if s.verb >= addEndpoint {
		if _, exists := have.weights[s.endpoint]; exists == (s.verb == addEndpoint) {
			m.Fatalf("%+v: the server is %v", s, have)
		}
	}
	if m.servers.record(s); m.fail() {
		return errors.New("timeout")
	}
	return nil
}

func (m *model) String() string {
	var lines []string
	for at, s := range m.servers {
		lines = append(lines, fmt.Sprintf("%s:%d/%s %s %#x %s %v", at.Address, at.Port, at.Protocol, s.scheduler, s.flags, s.timeout, s.weights))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func newModel(t *testing.T) *model {
	return &model{T: t, servers: servers{}, busy: map[netip.AddrPort]bool{}, fail: func() bool { return false }}
}

var (
	node = dualstack.Addresses{netip.MustParseAddr("192.0.2.1")}
	a, b = netip.MustParseAddrPort("10.244.0.2:80"), netip.MustParseAddrPort("10.244.0.3:80")
)

func frontend(address string, protocol corev1.Protocol) rules.Frontend {
	return rules.Frontend{Address: netip.MustParseAddr(address), Port: 80, Protocol: protocol}
}

func TestLifeOfAServer(t *testing.T) {
	m := newModel(t)
	m.servers[frontend("192.0.2.9", "TCP")] = &server{settings: settings{scheduler: "foreign"}}
	m.servers[frontend("10.96.0.9", "TCP")] = &server{settings: settings{scheduler: "left", flags: flagOurs}}
	k := newBalancer(m, "mh", node)
	expect := func(change rules.Change, want ...string) {
		t.Helper()
		k.change(change)
		if err := k.write(true); err != nil || !k.intact() || k.deleteDrained() != nil {
			t.Fatal("not intact after a write:", err)
		}
		if want := strings.Join(append(want, "192.0.2.9:80/TCP foreign 0x0 0s map[]"), "\n"); m.String() != want {
			t.Fatalf("got:\n%s\nwant:\n%s", m, want)
		}
	}
	tcp, udp := frontend("10.96.0.7", "TCP"), frontend("10.96.0.7", "UDP")
	onlyA, onlyB := &rules.Target{Endpoints: []netip.AddrPort{a}}, &rules.Target{Endpoints: []netip.AddrPort{b}, Affinity: time.Hour}
	expect(rules.Change{tcp: onlyA, udp: onlyA},
		"10.96.0.7:80/TCP mh 0x38 0s map[10.244.0.2:80:1]", "10.96.0.7:80/UDP mh 0x38 0s map[10.244.0.2:80:1]")

	// TCP connections may finish, and UDP flows move at once.
	m.busy[a] = true
	expect(rules.Change{tcp: onlyB, udp: onlyB},
		"10.96.0.7:80/TCP mh 0x39 1h0m0s map[10.244.0.2:80:0 10.244.0.3:80:1]", "10.96.0.7:80/UDP mh 0x39 1h0m0s map[10.244.0.3:80:1]")
	m.busy[a] = false
	expect(rules.Change{udp: nil}, "10.96.0.7:80/TCP mh 0x39 1h0m0s map[10.244.0.3:80:1]")

	// A node port is served on the node's address, unless that has a frontend of its own.
	own := frontend("192.0.2.1", "TCP")
	expect(rules.Change{tcp: nil, own.AnyAddress(): onlyA, frontend("::", "TCP"): {}}, "192.0.2.1:80/TCP mh 0x38 0s map[10.244.0.2:80:1]")
	expect(rules.Change{own: {Kind: rules.HostPort}})
	expect(rules.Change{own: nil}, "192.0.2.1:80/TCP mh 0x38 0s map[10.244.0.2:80:1]")

	delete(m.servers[own].weights, a)
	if k.intact() {
		t.Error("a deleted endpoint is not noticed")
	}
	expect(nil, "192.0.2.1:80/TCP mh 0x38 0s map[10.244.0.2:80:1]")
}

// Calls fail before or after they take effect.
func TestUpdatesEqualAFreshStart(t *testing.T) {
	for seed := range uint64(50) {
		r, m := rand.New(rand.NewPCG(seed, 0)), newModel(t)
		k := newBalancer(m, "rr", node)
		m.fail = func() bool { return r.IntN(20) == 0 }
		for range 100 {
			f := frontend([]string{"0.0.0.0", "192.0.2.1", "10.96.0.7"}[r.IntN(3)], []corev1.Protocol{"TCP", "UDP"}[r.IntN(2)])
			target := &rules.Target{Endpoints: [][]netip.AddrPort{nil, {a}, {b}, {a, b}}[r.IntN(4)], Kind: rules.Kind(r.IntN(5)), Affinity: time.Duration(r.IntN(2)) * time.Hour}
			k.change(rules.Change{f: []*rules.Target{nil, target, target}[r.IntN(3)]})
			_ = errors.Join(k.write(false), k.write(true), k.deleteDrained())
		}
		fresh := newModel(t)
		m.fail = fresh.fail
		again := newBalancer(fresh, "rr", node)
		again.change(rules.Table{}.Diff(k.table))
		if err := errors.Join(again.write(true), k.write(true)); err != nil || !k.intact() || k.deleteDrained() != nil || m.String() != fresh.String() {
			t.Fatalf("seed %d: %v, got:\n%s\nwant:\n%s", seed, err, m, fresh)
		}
	}
}

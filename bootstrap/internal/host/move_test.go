package host

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestReplacement(t *testing.T) {
	prefixes := func(text string) (list []netip.Prefix) {
		for _, p := range strings.Fields(text) {
			list = append(list, netip.MustParsePrefix(p))
		}
		return list
	}
	for _, c := range []struct{ name, old, others, now, want string }{
		{"a new lease", "192.168.1.5/24", "", "192.168.1.9/24", "192.168.1.9"},
		{"no lease yet", "192.168.1.5/24", "10.9.0.1/24", "10.9.0.1/24 fd00::5/64", "invalid IP"},
		{"beside a static address", "192.168.1.5/24", "10.9.0.1/24", "10.9.0.1/24 172.16.0.4/16", "172.16.0.4"},
		{"only a floating address", "192.168.1.5/24", "", "192.168.1.200/32", "invalid IP"},
		{"a cloud without subnets", "10.0.0.2/32", "", "10.0.0.3/32", "10.0.0.3"},
		{"a new IPv6 prefix", "2001:db8:1::5/64", "", "fd00::5/64 2001:db8:2::5/64", "2001:db8:2::5"},
		{"from private to public", "192.168.1.5/24", "", "192.0.2.5/24", "192.0.2.5"},
	} {
		p := placement{Address: netip.MustParsePrefix(c.old), Others: prefixes(c.others)}
		var now []uplink.Address
		for _, a := range prefixes(c.now) {
			now = append(now, uplink.Address{Prefix: a})
		}
		if got := p.replacement(now); got.String() != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestRecordMove(t *testing.T) {
	a := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
	r := &Record{Master: true, Address: a(1), Masters: []string{"192.0.2.1:6443", "other:6443"}, PodRanges: dualstack.Ranges{netip.MustParsePrefix("10.244.0.0/16")}}
	if err := r.Move(dualstack.Addresses{netip.MustParseAddr("10.244.0.7")}); err == nil || r.Moved() {
		t.Errorf("a move into the pod range: %v, %+v", err, r)
	}
	for _, i := range []int{2, 3, 1} {
		if err := r.Move(dualstack.Addresses{a(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := fmt.Sprint(r.Address, r.FormerAddresses, r.Masters), "192.0.2.1 [192.0.2.2 192.0.2.3] [192.0.2.1:6443 other:6443]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for i := 10; i < 50; i++ {
		_ = r.Move(dualstack.Addresses{a(i)})
	}
	if len(r.FormerAddresses) != maxFormerAddresses || r.Masters[0] != "192.0.2.49:6443" {
		t.Errorf("after many moves: %+v", r)
	}
}

func TestSettleKeepsToTheInterface(t *testing.T) {
	namespacetest.NeedIPv6(t)
	namespacetest.Enter(t)
	given := dualstack.Addresses{netip.MustParseAddr("192.0.2.5"), netip.MustParseAddr("2001:db8:1::5")}
	l := &Local{Dir: t.TempDir(), Record: &Record{Name: "n", Node: true, Address: given[0], SecondaryAddress: given[1]}}
	if err := l.Record.Write(l.Dir); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ script, want string }{
		{`ip link add lan type veth peer name wan; ip link set lan up; ip link set wan up
			ip address add 192.0.2.5/24 dev lan; ip address add 2001:db8:1::5/64 dev lan nodad`, "192.0.2.5,2001:db8:1::5"},
		{"ip address add 10.7.0.100/24 dev lan; ip address add 2001:db8:2::5/64 dev lan nodad valid_lft 900 preferred_lft 900", "192.0.2.5,2001:db8:1::5"},
		{"ip address del 192.0.2.5/24 dev lan; ip address add 203.0.113.5/24 dev wan; ip route add default via 203.0.113.1", "192.0.2.5,2001:db8:1::5"},
		{"ip address add 192.0.2.200/24 dev lan preferred_lft 0", "192.0.2.5,2001:db8:1::5"},
		{"ip address add 198.51.100.9/24 dev lan", "198.51.100.9,2001:db8:1::5"},
		{"ip address del 2001:db8:1::5/64 dev lan", "198.51.100.9,2001:db8:2::5"},
	} {
		if out, err := exec.Command("sh", "-ec", step.script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", step.script, err, out)
		}
		used := given
		if err := l.Settle(t.Context(), &used[0], &used[1], slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		if stored, err := ReadRecord(l.Dir); err != nil || used.String() != step.want || stored.Addresses() != used {
			t.Fatalf("after %s: the service uses %s, want %s; the record is %+v (%v)", step.script, used, step.want, stored, err)
		}
	}
}

func TestMoveThatCannotBeRecorded(t *testing.T) {
	namespacetest.Enter(t)
	old, log := netip.MustParseAddr("192.0.2.5"), slog.New(slog.DiscardHandler)
	l := &Local{Dir: t.TempDir(), Record: &Record{Name: "n", Node: true, Address: old}}
	used := dualstack.Addresses{old}
	err := errors.Join(
		exec.Command("sh", "-ec", "ip link add lan up type veth; ip address add 192.0.2.5/24 dev lan").Run(),
		l.Record.Write(l.Dir), l.Settle(t.Context(), &used[0], &used[1], log),
		os.MkdirAll(filepath.Join(l.Dir, RecordFile+".new", "in the way"), 0o700),
		exec.Command("sh", "-ec", "ip address flush dev lan; ip address add 192.0.2.6/24 dev lan").Run())
	for range 2 { // Each start follows anew.
		l.Record.Address, used[0] = old, old
		if err := errors.Join(err, l.Settle(t.Context(), &used[0], &used[1], log)); err != nil || used.String() != "192.0.2.6" || l.unrecorded == nil {
			t.Fatalf("the service uses %s after %v; the record failed with %v", used, err, l.unrecorded)
		}
	}
}

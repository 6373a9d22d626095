package nodeipam

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestRanges(t *testing.T) {
	for _, test := range []struct {
		all  string
		bits int
		want []string // what the first nodes get; empty: nothing is left
	}{
		{"10.244.0.0/16", 24, []string{"10.244.0.0/24", "10.244.1.0/24", "10.244.2.0/24"}},
		{"10.0.0.0/23", 24, []string{"10.0.0.0/24", "10.0.1.0/24", ""}},
		{"10.0.0.0/24", 24, []string{"10.0.0.0/24", ""}},
		{"fd00:10:244::/56", 64, []string{"fd00:10:244::/64", "fd00:10:244:1::/64"}},
		{"fd00::/108", 112, []string{"fd00::/112", "fd00::1:0/112"}},
	} {
		r, err := newRanges(netip.MustParsePrefix(test.all), test.bits)
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range test.want {
			got, ok := r.give(fmt.Sprint("node-", i))
			if ok != (want != "") || ok && got.String() != want {
				t.Errorf("%s cut to /%d: node %d gets %v, %v, want %q", test.all, test.bits, i, got, ok, want)
			}
		}
	}
	for _, bits := range []int{8, 33} {
		if _, err := newRanges(netip.MustParsePrefix("10.244.0.0/16"), bits); err == nil {
			t.Errorf("10.244.0.0/16 was cut to /%d", bits)
		}
	}
}

// No range is allocated to two nodes, whatever the initial allocations. Released ranges are reused
// last.
func TestRangesAreExclusive(t *testing.T) {
	r, err := newRanges(netip.MustParsePrefix("10.0.0.0/22"), 24)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.hold("old", netip.MustParsePrefix("10.0.0.0/23")); err != nil { // from a time when nodes had more
		t.Fatal(err)
	}
	if err := r.hold("thief", netip.MustParsePrefix("10.0.0.0/23")); err == nil {
		t.Error("two nodes hold one range")
	}
	a, _ := r.give("a")
	if again, _ := r.give("a"); again != a {
		t.Errorf("a node that asks twice gets %v and %v", a, again)
	}
	if a.String() != "10.0.2.0/24" {
		t.Errorf("got %v, want the first that is free", a)
	}
	r.release("a")
	if b, _ := r.give("b"); b.String() != "10.0.3.0/24" {
		t.Errorf("got %v, want the one that was free for longer", b)
	}
}

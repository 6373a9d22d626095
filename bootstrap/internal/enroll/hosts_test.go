package enroll

import (
	"net/netip"
	"slices"
	"testing"
)

// A join that was interrupted after adding its member must not find its own address taken.
func TestMemberWithoutANameTakesThatOfItsRecord(t *testing.T) {
	a, b := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	info := Info{Hosts: []Host{{Address: a, Master: true}, {Address: b, Master: true}}}
	master, node := Host{Name: "m", Address: a, Master: true}, Host{Name: "n", Address: b, Node: true}
	info.add(master)
	info.add(node)
	if want := []Host{{Address: b, Master: true}, master, node}; !slices.Equal(info.Hosts, want) {
		t.Errorf("got %+v, want %+v", info.Hosts, want)
	}
}

package bootstrap

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/clusterapi"
)

func TestAPIAddressOfUp(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.213.0.2": true, "10.213.0.254": true,
		"10.213.0.0": false, "10.213.0.1": false, "10.213.0.12": false, "10.213.0.102": false, "10.213.0.255": false, "10.213.1.2": false, "fd00::2": false,
	} {
		c := Defaults()
		c.APIAddress = netip.MustParseAddr(text)
		if err := c.Validate(); (err == nil) != valid {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestStatusOfAPIAddress(t *testing.T) {
	master := func(name string, holds bool) clusterapi.Master {
		return clusterapi.Master{Name: name, Report: &clusterapi.Report{APIAddress: netip.MustParseAddr("192.0.2.9"), HoldsAPIAddress: holds}}
	}
	for want, masters := range map[string][]clusterapi.Master{
		"192.0.2.9: held by b\n": {{Name: "a"}, master("b", true), master("c", false)},
		"held by no master":      {{Name: "a"}, master("b", false)},
		"SEVERAL, a and b":       {master("a", true), master("b", true)},
		"not configured on a.":   {{Name: "a", Report: &clusterapi.Report{}}, master("b", true)},
	} {
		var out strings.Builder
		if writeAPIAddress(&out, masters); !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}

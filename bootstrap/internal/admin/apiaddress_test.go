package admin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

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

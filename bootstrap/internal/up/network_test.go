package up

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/dualstack"
)

func TestUpKeepsItsFamilies(t *testing.T) {
	c := Defaults()
	c.Dir = t.TempDir()
	if err := (record{Config: c}).save(); err != nil { // as a release without the setting wrote it
		t.Fatal(err)
	}
	for families, want := range map[string]string{"ipv4": "<nil>", "ipv4,ipv6": "--ip-families=ipv4 (not ipv4,ipv6), which cannot be changed"} {
		c.IPFamilies = families
		if err := checkDir(c); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", families, err, want)
		}
	}
}

func TestRangesOfUp(t *testing.T) {
	for _, test := range []struct{ families, pods, services, want string }{
		{want: "10.244.0.0/16 10.96.0.0/16"},
		{pods: "10.245.0.0/16", services: "10.97.0.0/16", want: "10.245.0.0/16 10.97.0.0/16"},
		{pods: "fd01::/56", want: "fd01::/56 fd00:10:96::/112"},
		{families: "ipv4,ipv6", pods: "fd01::/56", want: "10.244.0.0/16,fd01::/56 10.96.0.0/16,fd00:10:96::/112"},
		{families: "ipv4", pods: "fd01::/56", want: "change --ip-families"},
		{pods: "10.213.0.0/16", want: "the subnet 10.213.0.0/24 overlaps"},
		{pods: "10.96.0.0/14", want: "overlaps --service-cluster-ip-range"},
		{pods: "10.245.0.0/24", want: "too small for --nodes 2: use /23"},
		{services: "10.97.0.0/30", want: "use a range of /27 or wider"},
	} {
		c := Defaults()
		c.IPFamilies = test.families
		c.PodRanges, _ = dualstack.ParseRanges(test.pods)
		c.ServiceRanges, _ = dualstack.ParseRanges(test.services)
		got := fmt.Sprint(c.ranges())
		if err := c.Validate(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestUpKeepsItsRanges(t *testing.T) {
	c := Defaults()
	c.Dir = t.TempDir()
	if err := (record{Config: c}).save(); err != nil {
		t.Fatal(err)
	}
	for pods, want := range map[string]string{"10.244.0.0/16": "<nil>", "10.245.0.0/16": "--cluster-cidr=10.244.0.0/16 (not 10.245.0.0/16), which"} {
		c.PodRanges, _ = dualstack.ParseRanges(pods)
		if err := checkDir(c); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", pods, err, want)
		}
	}
}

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

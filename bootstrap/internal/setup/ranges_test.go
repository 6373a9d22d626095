package setup

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/dualstack"
)

func TestUseCluster(t *testing.T) {
	const (
		oldPods, both = "10.244.0.0/16", "10.0.0.1,fd00::1"
		dualPods      = oldPods + ",fd00:10:244::/48"
	)
	for name, test := range map[string]struct {
		cluster                             string // its pod ranges; empty: a new one
		again, master                       bool
		addresses, families, pods, services string
		bits                                int
		want                                string
	}{
		"default":              {addresses: "10.0.0.1", want: "10.244.0.0/14 10.96.0.0/16"},
		"by address":           {addresses: "fd00::1,10.0.0.1", want: "fd00:10:244::/48,10.244.0.0/14 fd00:10:96::/112,10.96.0.0/16"},
		"by pod range":         {addresses: "fd00::1", pods: "fd01::/56", want: "fd01::/56 fd00:10:96::/112"},
		"by service range":     {addresses: both, services: "10.3.0.0/24,fd03::/120", want: "10.244.0.0/14,fd00:10:244::/48 10.3.0.0/24,fd03::/120"},
		"wrong address":        {addresses: "10.0.0.1", families: "ipv6", want: "put an IPv6 address first"},
		"wrong families":       {addresses: "10.0.0.1", families: "ipv6", pods: oldPods, want: "contradicts"},
		"unknown family":       {addresses: "10.0.0.1", families: "ipv5", want: "use ipv4, ipv6"},
		"different orders":     {addresses: both, pods: dualPods, services: "fd03::/120,10.3.0.0/24", want: "same order"},
		"no room for a node":   {addresses: "fd00::1", pods: "fd01::/80", want: "--node-cidr-mask-size-ipv6 to between 80 and 100"},
		"no room for pods":     {addresses: "10.0.0.1", bits: 26, want: "addresses for 61 pods, but --max-pods is 110"},
		"no room for Services": {addresses: "10.0.0.1", services: "10.3.0.0/28", want: "/27 or wider"},
		"old cluster":          {cluster: oldPods, again: true, master: true, addresses: "10.0.0.1", want: "10.244.0.0/16 10.96.0.0/16"},
		"changed range":        {cluster: oldPods, again: true, master: true, addresses: "10.0.0.1", pods: "10.244.0.0/14", want: "cannot be changed"},
		"added on a master":    {cluster: oldPods, again: true, master: true, addresses: both, families: "ipv4,ipv6", want: dualPods + " 10.96.0.0/16,fd00:10:96::/112"},
		"added on a node":      {cluster: oldPods, again: true, addresses: both, families: "ipv4,ipv6", want: "on the masters first"},
		"file names one range": {cluster: dualPods, addresses: both, pods: oldPods, want: dualPods + " "},
	} {
		t.Run(name, func(t *testing.T) {
			a, _ := dualstack.ParseAddresses(test.addresses)
			pods, _ := dualstack.ParseRanges(test.pods)
			services, _ := dualstack.ParseRanges(test.services)
			clusterPods, _ := dualstack.ParseRanges(test.cluster)
			var clusterServices dualstack.Ranges
			for i, f := range clusterPods.Families() {
				clusterServices[i] = phase.DefaultServiceRanges().Of(f)
			}
			s := &setup{again: test.again, progress: io.Discard, record: &host.Record{Address: a[0], Master: test.master, Node: true}, HostConfig: HostConfig{
				Address: a[0], PodRange: pods[0], ServiceRange: services[0], IPFamilies: test.families, NodeCIDRBitsIPv4: test.bits, MaxPods: 110,
				SecondaryAddress: a[1], SecondaryPodRange: pods[1], SecondaryServiceRange: services[1],
			}}
			err := s.useCluster(clusterPods, clusterServices, phase.DefaultDomain)
			if got := fmt.Sprint(s.record.PodRanges, s.record.ServiceRanges, err); !strings.Contains(got, test.want) {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}

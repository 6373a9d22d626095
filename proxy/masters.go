package proxy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/proxy/internal/claims"
	"github.com/xebec-io/xebec/proxy/rules"
)

// apiService has the masters as its endpoints.
var apiService = cache.NewObjectName(metav1.NamespaceDefault, "kubernetes")

// storePorts are the default client and peer ports of the store.
var storePorts = []uint16{hostport.StoreClient, hostport.StorePeer}

// masterPorts are the addresses of the API and the store. No Service may take them, as by an
// external IP: a node that is cut off from the API would never learn that the Service is deleted.
type masterPorts map[netip.AddrPort]bool

// updateMasters reports whether the masters have changed.
func (s *state) updateMasters() bool {
	ports := masterPorts{}
	for _, slice := range informer.ByIndex[discoveryv1.EndpointSlice](s.slices, byService, apiService.String()) {
		numbers := slices.Clone(storePorts)
		for _, p := range slice.Ports {
			if p.Port != nil {
				numbers = append(numbers, uint16(*p.Port))
			}
		}
		for _, e := range slice.Endpoints {
			for _, text := range e.Addresses {
				if a, err := netip.ParseAddr(text); err == nil {
					for _, number := range numbers {
						ports[netip.AddrPortFrom(a, number)] = true
					}
				}
			}
		}
	}
	changed := !maps.Equal(ports, s.masters)
	s.masters = ports
	return changed
}

// spareMasters removes the frontends of a Service that would hide a master, and tells its owner.
func (s *state) spareMasters(owner claims.Owner, table rules.Table) {
	for f := range table {
		if to := netip.AddrPortFrom(f.Address, f.Port); f.Protocol == corev1.ProtocolTCP && s.masters[to] {
			delete(table, f)
			s.report(owner, "AddressConflict", fmt.Sprintf("%s is used by a master. Choose another address or port.", to))
		}
	}
}

//lint:file-ignore SA1019 Endpoints are deprecated, but this is where old clients look for the API

package upkeep

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// publish writes the masters' addresses to the Endpoints and the EndpointSlice of the Service
// "kubernetes".
func (c *Controller) publish(ctx context.Context, masters []netip.AddrPort) error {
	const name = "kubernetes"
	slices.SortFunc(masters, netip.AddrPort.Compare)
	https, tcp, port, ready := "https", corev1.ProtocolTCP, int32(c.Address.Port()), true
	subset := corev1.EndpointSubset{Ports: []corev1.EndpointPort{{Name: https, Protocol: tcp, Port: port}}}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: name, Namespace: metav1.NamespaceDefault, Labels: map[string]string{discoveryv1.LabelServiceName: name}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: &https, Protocol: &tcp, Port: &port}},
	}
	if c.Address.Addr().Is6() {
		slice.AddressType = discoveryv1.AddressTypeIPv6
	}
	for _, m := range masters {
		subset.Addresses = append(subset.Addresses, corev1.EndpointAddress{IP: m.Addr().String()})
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{m.Addr().String()}, Conditions: discoveryv1.EndpointConditions{Ready: &ready},
		})
	}
	endpoints := &corev1.Endpoints{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: metav1.NamespaceDefault, Labels: map[string]string{discoveryv1.LabelSkipMirror: "true"}},
		Subsets:    []corev1.EndpointSubset{subset},
	}
	if err := c.put(ctx, c.resource("", "endpoints"), endpoints); err != nil {
		return fmt.Errorf("endpoints of the service kubernetes: %w", err)
	}
	if err := c.put(ctx, c.resource("discovery.k8s.io", "endpointslices"), slice); err != nil {
		return fmt.Errorf("endpoint slice of the service kubernetes: %w", err)
	}
	return nil
}

// Package servicecidr keeps the objects that describe the addresses of Services: an IPAddress for
// each cluster IP, and the Ready condition of each ServiceCIDR.
//
// Both are reports. The API server allocates cluster IPs in the transaction that writes the Service,
// and only from --service-cluster-ip-range.
package servicecidr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	networkinglisters "k8s.io/client-go/listers/networking/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	// manager is the value of the managed-by label by which clients recognize the IPs of Services.
	manager = "ipallocator.k8s.io"
	byIP    = "clusterIP"
)

// Addresses keeps an IPAddress for each cluster IP. It leaves those of other managers alone.
type Addresses struct {
	*reconcile.Loop[string]
	cfg       reconcile.Config
	services  cache.Indexer
	addresses networkinglisters.IPAddressLister
}

// NewAddresses returns the controller.
func NewAddresses(cfg reconcile.Config) (*Addresses, error) {
	services, addresses := cfg.Informers.Core().V1().Services().Informer(), cfg.Informers.Networking().V1().IPAddresses()
	if err := informer.AddIndex(services, byIP, clusterIPs); err != nil {
		return nil, err
	}
	c := &Addresses{cfg: cfg, services: services.GetIndexer(), addresses: addresses.Lister()}
	c.Loop = reconcile.NewLoop(cfg, "ipaddress", 2, c.sync)
	return c, errors.Join(
		reconcile.Watch(c.Loop, services, func(old, new *corev1.Service) {
			for _, ip := range append(clusterIPs(old), clusterIPs(new)...) {
				c.Add(ip)
			}
		}),
		reconcile.Watch(c.Loop, addresses.Informer(), func(old, new *networkingv1.IPAddress) { c.Add(cmp.Or(new, old).Name) }),
	)
}

// clusterIPs returns the Service's addresses in the canonical form that names an IPAddress.
func clusterIPs(service *corev1.Service) (ips []string) {
	if service == nil {
		return nil
	}
	for _, text := range service.Spec.ClusterIPs {
		if ip, err := netip.ParseAddr(text); err == nil { // not None
			ips = append(ips, ip.String())
		}
	}
	return ips
}

func (c *Addresses) sync(ctx context.Context, ip string) (err error) {
	holders := informer.ByIndex[corev1.Service](c.services, byIP, ip)
	var want networkingv1.ParentReference
	if len(holders) > 0 {
		service := holders[0]
		want = networkingv1.ParentReference{Resource: "services", Namespace: service.Namespace, Name: service.Name}
	}
	api := c.cfg.Client.NetworkingV1().IPAddresses()
	switch have, missing := c.addresses.Get(ip); {
	case missing != nil && len(holders) > 0:
		_, err = api.Create(ctx, newAddress(ip, want), metav1.CreateOptions{})
	case missing == nil && have.Labels[networkingv1.LabelManagedBy] == manager && *have.Spec.ParentRef != want:
		// The reference is immutable. The deletion queues the address again.
		err = api.Delete(ctx, ip, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(have.UID))})
	}
	if apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) {
		return reconcile.ErrStale
	} else if err != nil {
		return fmt.Errorf("write IPAddress %s: %w", ip, err)
	}
	return nil
}

func newAddress(ip string, parent networkingv1.ParentReference) *networkingv1.IPAddress {
	family := corev1.IPv6Protocol
	if netip.MustParseAddr(ip).Is4() {
		family = corev1.IPv4Protocol
	}
	return &networkingv1.IPAddress{
		ObjectMeta: metav1.ObjectMeta{Name: ip, Labels: map[string]string{
			networkingv1.LabelManagedBy: manager, networkingv1.LabelIPAddressFamily: string(family),
		}},
		Spec: networkingv1.IPAddressSpec{ParentRef: &parent},
	}
}

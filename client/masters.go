package client

import (
	"context"
	"fmt"
	"net/netip"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// apiService is the Service through which pods reach the API. Its endpoints are the live masters.
const apiService = "kubernetes"

// FollowMasters calls set with the addresses (host:port) of all masters, now and at every change,
// until ctx ends.
func FollowMasters(ctx context.Context, k kubernetes.Interface, set func([]string)) error {
	factory := informers.NewSharedInformerFactoryWithOptions(k, 0, informers.WithNamespace(metav1.NamespaceDefault),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=" + apiService }))
	slices := factory.Discovery().V1().EndpointSlices()
	update := func() {
		if list, err := slices.Lister().List(labels.Everything()); err == nil {
			set(masters(list))
		}
	}
	_, err := slices.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { update() }, UpdateFunc: func(any, any) { update() }, DeleteFunc: func(any) { update() },
	})
	if err != nil {
		return fmt.Errorf("follow the masters: %w", err)
	}
	factory.StartWithContext(ctx)
	<-ctx.Done()
	factory.Shutdown()
	return nil
}

func masters(list []*discoveryv1.EndpointSlice) []string {
	var found []string
	for _, s := range list {
		for _, e := range s.Endpoints {
			for _, p := range s.Ports {
				if a, err := netip.ParseAddr(e.Addresses[0]); err == nil && p.Port != nil {
					found = append(found, netip.AddrPortFrom(a, uint16(*p.Port)).String())
				}
			}
		}
	}
	return found
}

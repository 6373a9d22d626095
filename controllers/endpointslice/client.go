package endpointslice

import (
	"context"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	typeddiscoveryv1 "k8s.io/client-go/kubernetes/typed/discovery/v1"
)

// The library sends its writes with context.TODO(). These wrappers substitute the controller's
// lifetime, so that a master that no longer leads stops writing.

type boundClient struct {
	kubernetes.Interface
	lifetime context.Context
}

func (c boundClient) DiscoveryV1() typeddiscoveryv1.DiscoveryV1Interface {
	return boundGroup{c.Interface.DiscoveryV1(), c.lifetime}
}

type boundGroup struct {
	typeddiscoveryv1.DiscoveryV1Interface
	lifetime context.Context
}

func (g boundGroup) EndpointSlices(namespace string) typeddiscoveryv1.EndpointSliceInterface {
	return boundSlices{g.DiscoveryV1Interface.EndpointSlices(namespace), g.lifetime}
}

type boundSlices struct {
	typeddiscoveryv1.EndpointSliceInterface
	lifetime context.Context
}

func (s boundSlices) Create(_ context.Context, slice *discoveryv1.EndpointSlice, o metav1.CreateOptions) (*discoveryv1.EndpointSlice, error) {
	return s.EndpointSliceInterface.Create(s.lifetime, slice, o)
}

func (s boundSlices) Update(_ context.Context, slice *discoveryv1.EndpointSlice, o metav1.UpdateOptions) (*discoveryv1.EndpointSlice, error) {
	return s.EndpointSliceInterface.Update(s.lifetime, slice, o)
}

func (s boundSlices) Delete(_ context.Context, name string, o metav1.DeleteOptions) error {
	return s.EndpointSliceInterface.Delete(s.lifetime, name, o)
}

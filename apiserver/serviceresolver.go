package apiserver

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/webhook"
)

// ResolveService returns the address of a ready endpoint of a Service, such as that of a webhook.
func (s *Server) ResolveService(ctx context.Context, wanted webhook.Service) (string, error) {
	if s.config.LocalService != nil {
		if address, err := s.config.LocalService(ctx, wanted); address != "" || err != nil {
			return address, err
		}
	}
	return s.endpoint(wanted.Namespace, wanted.Name, strconv.Itoa(int(wanted.Port)), func(*discoveryv1.Endpoint) bool { return true })
}

// LocalServicesChanged must be called when Config.LocalService has a new address. An open connection
// to one of the Service's pods would otherwise stay in use.
func (s *Server) LocalServicesChanged() { s.aggregator.Reconnect() }

// podEndpoint resolves a Service only to pods in the Service's namespace. Otherwise a user who can
// write endpoints could make the API server connect to any address.
func (s *Server) podEndpoint(_ context.Context, namespace, service, port string) (string, error) {
	return s.endpoint(namespace, service, port, func(e *discoveryv1.Endpoint) bool {
		if e.TargetRef == nil {
			return false
		}
		pod, ok := s.lister.Object(corev1.Resource("pods"), namespace, e.TargetRef.Name).(*corev1.Pod)
		return ok && slices.Contains(pod.Status.PodIPs, corev1.PodIP{IP: e.Addresses[0]})
	})
}

// endpoint picks a ready endpoint of a Service, as kube-proxy would. port is the number or the name
// of a Service port; the name is empty for a single unnamed port.
func (s *Server) endpoint(namespace, service, port string, fits func(*discoveryv1.Endpoint) bool) (string, error) {
	view := s.table.View()
	services, endpoints := view.Named(schema.GroupResource{Resource: "services"}), view.Named(schema.GroupResource{Group: discoveryv1.GroupName, Resource: "endpointslices"})
	if services == nil || endpoints == nil {
		return "", fmt.Errorf("services are not served")
	}
	kind := s.cache.Kind(services)
	found := kind.Get(kind.Key(namespace, service))
	if found == nil {
		return "", apierrors.NewNotFound(schema.GroupResource{Resource: "service"}, service)
	}
	obj, err := found.Decoded()
	if err != nil {
		return "", err
	}
	if number, err := strconv.ParseInt(port, 10, 32); err == nil {
		of := obj.(*corev1.Service).Spec.Ports
		i := slices.IndexFunc(of, func(p corev1.ServicePort) bool { return p.Port == int32(number) })
		if i < 0 {
			return "", fmt.Errorf("no service port %d found for service %q", number, service)
		}
		port = of[i].Name
	}
	var addresses []string
	kind = s.cache.Kind(endpoints)
	kind.State().Range(kind.Key(namespace, ""), "", func(o *cache.Object) bool {
		if obj, err := o.Decoded(); err == nil && obj.GetLabels()[discoveryv1.LabelServiceName] == service {
			addresses = append(addresses, readyAddresses(obj.(*discoveryv1.EndpointSlice), port, fits)...)
		}
		return true
	})
	if len(addresses) == 0 {
		return "", fmt.Errorf("no endpoints available for service %q", service)
	}
	return addresses[rand.IntN(len(addresses))], nil
}

// readyAddresses returns the addresses of the ready endpoints for the named port.
func readyAddresses(slice *discoveryv1.EndpointSlice, name string, fits func(*discoveryv1.Endpoint) bool) (addresses []string) {
	for _, p := range slice.Ports {
		if p.Port == nil || p.Name == nil && name != "" || p.Name != nil && *p.Name != name {
			continue
		}
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready != nil && !*e.Conditions.Ready {
				continue
			}
			if len(e.Addresses) > 0 && fits(&e) { // only the first address has a defined meaning
				addresses = append(addresses, net.JoinHostPort(e.Addresses[0], strconv.Itoa(int(*p.Port))))
			}
		}
	}
	return addresses
}

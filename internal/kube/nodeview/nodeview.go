// Package nodeview defines what a node's proxy and network see of the objects that every node watches.
//
// A watch that asks for this view gets only these fields, only when they change, and may skip a
// state that is already superseded. A server that does not know the view sends everything, so nodes
// apply the same functions to what they receive. None of them modifies its argument.
package nodeview

import (
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/wellknown/nodelabel"
)

// A request asks for the view with this header. Any change of the fields needs a new name, so that
// nodes and masters of different releases fall back to plain watches.
const (
	Header = "Xebec-View"
	Name   = "node-1"
)

// NetworkDegraded is the Node condition that reports a broken path to other nodes' pods.
const NetworkDegraded corev1.NodeConditionType = "PodNetworkDegraded"

// Transport asks for the view in all watches.
func Transport(next http.RoundTripper) http.RoundTripper { return transport{next} }

type transport struct{ next http.RoundTripper }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = utilnet.CloneRequest(r)
	r.Header.Set(Header, Name)
	return t.next.RoundTrip(r)
}

func (t transport) WrappedRoundTripper() http.RoundTripper { return t.next }

// Object is the view of an object, which has the same type.
type Object interface {
	metav1.Object
	Marshal() ([]byte, error)
}

// Of returns the view of an object, or nil if its kind has none.
func Of(obj any) Object {
	switch o := obj.(type) {
	case *corev1.Node:
		return node(o)
	case *corev1.Pod:
		return Pod(o)
	case *discoveryv1.EndpointSlice:
		return endpointSlice(o)
	case *corev1.Service:
		service := *o
		service.ManagedFields = nil
		return &service
	}
	return nil
}

// Transform is Of for an informer.
func Transform(obj any) (any, error) {
	if view := Of(obj); view != nil {
		return view, nil
	}
	return obj, nil
}

// Identity returns what names and selects an object.
func Identity(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion(),
		CreationTimestamp: o.GetCreationTimestamp(), Labels: o.GetLabels(),
	}
}

func node(n *corev1.Node) *corev1.Node {
	view := &corev1.Node{ObjectMeta: Identity(n), Spec: corev1.NodeSpec{PodCIDRs: n.Spec.PodCIDRs}, Status: corev1.NodeStatus{Addresses: n.Status.Addresses}}
	view.Labels = nil
	for _, key := range []string{nodelabel.ControlPlane, nodelabel.Relay} {
		if metav1.HasLabel(n.ObjectMeta, key) {
			metav1.SetMetaDataLabel(&view.ObjectMeta, key, "")
		}
	}
	for key, value := range n.Annotations {
		if strings.HasPrefix(key, "network.xebec.io/") || key == nodeaddress.Annotation {
			metav1.SetMetaDataAnnotation(&view.ObjectMeta, key, value)
		}
	}
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady || c.Type == NetworkDegraded {
			c.LastHeartbeatTime = metav1.Time{}
			view.Status.Conditions = append(view.Status.Conditions, c)
		}
	}
	return view
}

func endpointSlice(s *discoveryv1.EndpointSlice) *discoveryv1.EndpointSlice {
	view := &discoveryv1.EndpointSlice{ObjectMeta: Identity(s), AddressType: s.AddressType, Ports: s.Ports, Endpoints: make([]discoveryv1.Endpoint, len(s.Endpoints))}
	for i, e := range s.Endpoints {
		view.Endpoints[i] = discoveryv1.Endpoint{Addresses: e.Addresses, Conditions: e.Conditions, NodeName: e.NodeName, Hints: e.Hints}
	}
	return view
}

// Pod returns what network policies need. It has the addresses only of a pod that has its own and has
// not given them back.
func Pod(p *corev1.Pod) *corev1.Pod {
	var named []corev1.ContainerPort
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		for _, port := range c.Ports {
			if port.Name != "" {
				named = append(named, port)
			}
		}
	}
	view := &corev1.Pod{ObjectMeta: Identity(p), Spec: corev1.PodSpec{NodeName: p.Spec.NodeName}}
	if named != nil {
		view.Spec.Containers = []corev1.Container{{Ports: named}}
	}
	if ended := p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed; ended {
		view.Status.Phase = p.Status.Phase
	} else if !p.Spec.HostNetwork {
		view.Status.PodIPs = p.Status.PodIPs
	}
	return view
}

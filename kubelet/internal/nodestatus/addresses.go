package nodestatus

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
)

// annotationExternal lists the external addresses that the node has written itself.
const annotationExternal = "xebec.io/external-addresses"

// internal returns the addresses at which the cluster reaches the node. Behind a NAT there are none
// until the node has pod CIDRs.
func (c Config) internal(object *corev1.Node) []netip.Addr {
	if c.BehindNAT {
		return nodeaddress.Gateways(object)
	}
	return c.Addresses
}

// HostIPs returns the node's addresses for its pods. Static pods may need them before there is a
// Node object.
func (n *Node) HostIPs() []string {
	if addresses := n.internal(n.Object()); len(addresses) > 0 {
		return texts(addresses)
	}
	return texts(n.Addresses)
}

// addresses returns the addresses for the status, given those that it has.
func (c Config) addresses(object *corev1.Node, have []corev1.NodeAddress) (list []corev1.NodeAddress) {
	isPrimary := func(a corev1.NodeAddress) bool { ip, _ := netip.ParseAddr(a.Address); return ip == c.Addresses[0] }
	if c.CloudController && slices.ContainsFunc(have, isPrimary) {
		return have
	}
	for _, a := range c.internal(object) {
		list = append(list, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a.String()})
	}
	for _, a := range c.ExternalAddresses {
		list = append(list, corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: a.String()})
	}
	list = append(list, corev1.NodeAddress{Type: corev1.NodeHostName, Address: c.Name})
	for _, a := range have {
		if a.Type != corev1.NodeInternalIP && a.Type != corev1.NodeHostName && !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	return list
}

// annotateAddresses records the configured addresses.
func (c Config) annotateAddresses(object *corev1.Node) {
	delete(object.Annotations, nodeaddress.Annotation)
	delete(object.Annotations, annotationExternal)
	if c.CloudController {
		metav1.SetMetaDataAnnotation(&object.ObjectMeta, nodeaddress.Annotation, join(c.Addresses))
	}
	if len(c.ExternalAddresses) > 0 {
		metav1.SetMetaDataAnnotation(&object.ObjectMeta, annotationExternal, join(c.ExternalAddresses))
	}
}

// dropFormerAddresses removes from the status the external addresses that the node no longer has in
// its settings, and those of a cloud controller that it no longer uses. Only the old annotations tell
// them from the addresses that others have added, so it must run before annotateAddresses.
func (c Config) dropFormerAddresses(ctx context.Context, object *corev1.Node) (*corev1.Node, error) {
	switch former := object.Annotations[annotationExternal]; {
	case !c.CloudController && object.Annotations[nodeaddress.Annotation] != "":
		object.Status.Addresses = c.addresses(object, nil)
	case former != "" && former != join(c.ExternalAddresses):
		object.Status.Addresses = slices.DeleteFunc(object.Status.Addresses, func(a corev1.NodeAddress) bool {
			return a.Type == corev1.NodeExternalIP && slices.Contains(strings.Split(former, ","), a.Address)
		})
	default:
		return object, nil
	}
	return c.Client.CoreV1().Nodes().UpdateStatus(ctx, object, metav1.UpdateOptions{})
}

func texts(addresses []netip.Addr) (list []string) {
	for _, a := range addresses {
		list = append(list, a.String())
	}
	return list
}

func join(addresses []netip.Addr) string { return strings.Join(texts(addresses), ",") }

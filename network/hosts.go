//go:build linux && !client

package network

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationinformers "k8s.io/client-go/informers/coordination/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/wellknown/nodelabel"
)

// A host announces itself by modeAnnotation and these: a node on its Node, and a master that is no
// node on a Lease in kube-system that has routerLabel.
const (
	keyAnnotation     = "network.xebec.io/wireguard-key"
	addressAnnotation = "network.xebec.io/address"
	// fallbackAnnotation is "vxlan" on a node in the mode Auto whose direct routes have failed.
	fallbackAnnotation = "network.xebec.io/fallback"
	routerLabel        = "network.xebec.io/router"

	// routerLifetime is how long a Lease counts after its last renewal.
	routerLifetime = 30 * time.Minute
)

// hostWatch follows the hosts of the cluster.
type hostWatch struct {
	podRanges      dualstack.Ranges
	nodes, routers cache.SharedIndexInformer
	changed        chan struct{}
	started        time.Time
}

func watchHosts(ctx context.Context, c Config, group *component.Group) (*hostWatch, error) {
	w := &hostWatch{
		podRanges: c.podRanges(), changed: make(chan struct{}, 1), started: time.Now(),
		nodes: coreinformers.NewNodeInformer(c.Client, 0, nil),
		routers: coordinationinformers.NewFilteredLeaseInformer(c.Client, metav1.NamespaceSystem, 0, nil, func(o *metav1.ListOptions) {
			o.LabelSelector = routerLabel
		}),
	}
	transformErr := w.nodes.SetTransform(nodeview.Transform)
	_, nodesErr := informer.Watch(ctx, w.nodes, func(old, now *corev1.Node) {
		if old == nil || now == nil || w.nodeHost(old) != w.nodeHost(now) {
			notify(w.changed)
		}
	})
	_, routersErr := informer.Watch(ctx, w.routers, func(_, _ *coordinationv1.Lease) { notify(w.changed) })
	if err := errors.Join(transformErr, nodesErr, routersErr); err != nil {
		return nil, err
	}
	for _, i := range []cache.SharedIndexInformer{w.nodes, w.routers} {
		group.Go(func() error { i.RunWithContext(ctx); return nil })
	}
	return w, nil
}

// notify signals a channel with a buffer of one, unless a signal is pending.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// routersWait bounds the wait for the Leases, which a master of an older release does not let nodes read.
const routersWait = 5 * time.Second

func (w *hostWatch) synced() bool {
	return w.nodes.HasSynced() && (w.routers.HasSynced() || time.Since(w.started) > routersWait)
}

// list returns the hosts that have an address of the primary family, ordered by name.
func (w *hostWatch) list(now time.Time) []host {
	var hosts []host
	for _, n := range w.nodes.GetStore().List() {
		hosts = append(hosts, w.nodeHost(n.(*corev1.Node)))
	}
	for _, object := range w.routers.GetStore().List() {
		if l := object.(*coordinationv1.Lease); l.Spec.RenewTime != nil && now.Sub(l.Spec.RenewTime.Time) < routerLifetime {
			addresses := w.byFamily(strings.Split(l.Annotations[addressAnnotation], ","))
			hosts = append(hosts, host{name: l.Name, addresses: addresses, mode: Auto, key: l.Annotations[keyAnnotation]})
		}
	}
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.name, b.name) })
	return slices.DeleteFunc(hosts, func(h host) bool { return !h.address().IsValid() })
}

func (w *hostWatch) node(name string) *corev1.Node {
	object, _, _ := w.nodes.GetStore().GetByKey(name)
	n, _ := object.(*corev1.Node)
	return n
}

// nodeHost ignores a pod CIDR outside the cluster's range, because a node can register with any CIDR
// and could otherwise hijack that traffic.
func (w *hostWatch) nodeHost(n *corev1.Node) host {
	h := host{name: n.Name, isNode: true, created: n.CreationTimestamp.Unix(), mode: ModeOf(n), key: n.Annotations[keyAnnotation]}
	h.addresses = w.byFamily(nodeaddress.All(n))
	for _, text := range n.Spec.PodCIDRs {
		if p, err := netip.ParsePrefix(text); err == nil && w.podRanges.Covers(p) {
			h.pods[slices.Index(w.podRanges.Families(), dualstack.FamilyOf(p.Addr()))] = p.Masked()
		}
	}
	for _, a := range n.Status.Addresses {
		if ip, _ := netip.ParseAddr(a.Address); a.Type == corev1.NodeExternalIP && ip.BitLen() == h.address().BitLen() && !w.podRanges.Contains(ip) {
			h.external = cmp.Or(h.external, ip)
		}
	}
	h.ready, h.behindNAT, h.fellBack = condition.NodeReady(n), nodeaddress.BehindNAT(n), n.Annotations[fallbackAnnotation] != ""
	h.isMaster, h.isRelay = metav1.HasLabel(n.ObjectMeta, nodelabel.ControlPlane), metav1.HasLabel(n.ObjectMeta, nodelabel.Relay)
	return h
}

// byFamily returns the first address of each of the cluster's families.
func (w *hostWatch) byFamily(texts []string) (addresses dualstack.Addresses) {
	for _, text := range slices.Backward(texts) {
		ip, _ := netip.ParseAddr(text)
		if i := slices.Index(w.podRanges.Families(), dualstack.FamilyOf(ip)); i >= 0 {
			addresses[i] = ip
		}
	}
	return addresses
}

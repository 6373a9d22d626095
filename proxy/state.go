package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/proxy/internal/claims"
	"github.com/xebec-io/xebec/proxy/internal/health"
	"github.com/xebec-io/xebec/proxy/rules"
)

const (
	// otherProxyLabel assigns a Service to another proxy.
	otherProxyLabel = "service.kubernetes.io/service-proxy-name"
	// scaleDownTaint is set by the cluster autoscaler before it deletes a node.
	scaleDownTaint = "ToBeDeletedByClusterAutoscaler"
	byService      = "service"
)

// state follows the API, and computes how the node's table changes.
type state struct {
	Config
	health *health.Server
	events record.EventRecorder

	services, slices, pods, nodes cache.Indexer
	synced                        []cache.InformerSynced
	changed                       chan struct{} // has a value if recompute may have work

	mu    sync.Mutex // guards dirty, which the informers add to
	dirty map[claims.Owner]bool

	node    rules.Node
	masters masterPorts
	claims  claims.Table
}

func newState(c Config, h *health.Server, events record.EventRecorder) *state {
	empty := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil) // stays in the mode None
	return &state{Config: c, health: h, events: events, services: empty, changed: make(chan struct{}, 1), dirty: map[claims.Owner]bool{}}
}

// watch starts the informers.
func (s *state) watch(ctx context.Context) (stop func(), err error) {
	where := func(field string) informers.SharedInformerOption {
		return informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.FieldSelector = fields.OneTermEqualSelector(field, s.NodeName).String() })
	}
	trim := informers.WithTransform(informer.Trim)
	all := informers.NewSharedInformerFactoryWithOptions(s.Client, 0, informers.WithTransform(nodeview.Transform))
	self := informers.NewSharedInformerFactoryWithOptions(s.AsNode, 0, trim, where("metadata.name"))
	onNode := informers.NewSharedInformerFactoryWithOptions(s.AsNode, 0, trim, where("spec.nodeName"))

	s.nodes = follow(ctx, s, self.Core().V1().Nodes().Informer(), &err, func(*corev1.Node) { s.notify() })
	s.pods = follow(ctx, s, onNode.Core().V1().Pods().Informer(), &err, func(pod *corev1.Pod) {
		if rules.UsesHostPort(pod) {
			s.touch(claims.Owner{Pod: true, ObjectName: cache.MetaObjectToName(pod)})
		}
	})
	if s.Mode != None {
		s.services = follow(ctx, s, all.Core().V1().Services().Informer(), &err, func(service *corev1.Service) {
			s.touch(claims.Owner{ObjectName: cache.MetaObjectToName(service)})
		})
		list := all.Discovery().V1().EndpointSlices().Informer()
		s.slices = follow(ctx, s, list, &err, func(slice *discoveryv1.EndpointSlice) { s.touch(claims.Owner{ObjectName: serviceOf(slice)}) })
		err = errors.Join(err, informer.AddIndex(list, byService, func(slice *discoveryv1.EndpointSlice) []string { return []string{serviceOf(slice).String()} }))
	}
	if err != nil {
		return nil, err
	}
	stops := []func(){informer.Start(ctx, all), informer.Start(ctx, self), informer.Start(ctx, onNode)}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}, nil
}

// follow calls touched with both versions of each object that changes. It adds its error to failed.
func follow[T any](ctx context.Context, s *state, i cache.SharedIndexInformer, failed *error, touched func(*T)) cache.Indexer {
	synced, err := informer.Watch(ctx, i, func(old, new *T) {
		for _, version := range []*T{old, new} {
			if version != nil {
				touched(version)
			}
		}
	})
	s.synced, *failed = append(s.synced, synced), errors.Join(*failed, err)
	return i.GetIndexer()
}

func (s *state) awaitSync(ctx context.Context) bool {
	return cache.WaitForCacheSync(ctx.Done(), s.synced...)
}

func serviceOf(slice *discoveryv1.EndpointSlice) cache.ObjectName {
	return cache.NewObjectName(slice.Namespace, slice.Labels[discoveryv1.LabelServiceName])
}

func (s *state) touch(owner claims.Owner) {
	s.mu.Lock()
	s.dirty[owner] = true
	s.mu.Unlock()
	s.notify()
}

func (s *state) notify() {
	select {
	case s.changed <- struct{}{}:
	default: // A sync is already pending and will include this change.
	}
}

// recompute returns the change of the table since the last call. It looks only at the objects that
// have changed, unless the node itself or the masters have.
func (s *state) recompute() rules.Change {
	s.mu.Lock()
	dirty := s.dirty
	s.dirty = map[claims.Owner]bool{}
	s.mu.Unlock()

	object := get[corev1.Node](s.nodes, cache.ObjectName{Name: s.NodeName})
	s.health.SetEligible(object != nil && object.DeletionTimestamp == nil &&
		!slices.ContainsFunc(object.Spec.Taints, func(t corev1.Taint) bool { return t.Key == scaleDownTaint }))
	mastersChanged := dirty[claims.Owner{ObjectName: apiService}] && s.updateMasters()
	if node := s.describe(object); mastersChanged || !reflect.DeepEqual(node, s.node) {
		s.node = node
		for _, service := range s.services.List() {
			dirty[claims.Owner{ObjectName: cache.MetaObjectToName(service.(*corev1.Service))}] = true
		}
	}
	for owner := range dirty {
		if owner.Pod {
			s.recomputePod(owner)
		} else {
			s.recomputeService(owner)
		}
	}
	change, conflicts := s.claims.Settle()
	for _, c := range conflicts {
		s.report(c.Loser, "AddressConflict", fmt.Sprintf("%s/%s on node %s is used by %s. Choose another address or port.",
			netip.AddrPortFrom(c.Address, c.Port), c.Protocol, s.NodeName, c.Winner))
	}
	return change
}

// describe accepts nil for a node that has not registered yet.
func (c Config) describe(object *corev1.Node) rules.Node {
	families := slices.Concat(dualstack.Ranges(c.ServiceRanges).Families(), dualstack.Ranges(c.PodRanges).Families())
	n := rules.Node{
		Name: c.NodeName, Addresses: dualstack.Addresses(c.Addresses).All(),
		IPv4: len(families) == 0 || slices.Contains(families, dualstack.IPv4), IPv6: slices.Contains(families, dualstack.IPv6),
	}
	if object == nil {
		return n
	}
	n.Zone = object.Labels[corev1.LabelTopologyZone]
	for _, address := range object.Status.Addresses {
		if a, err := netip.ParseAddr(address.Address); err == nil && address.Type == corev1.NodeExternalIP {
			n.External = append(n.External, a)
		}
	}
	return n
}

func (s *state) recomputeService(owner claims.Owner) {
	service := get[corev1.Service](s.services, owner.ObjectName)
	if service == nil || metav1.HasLabel(service.ObjectMeta, otherProxyLabel) {
		s.claims.Release(owner)
		s.health.Set(owner.ObjectName, health.Check{})
		return
	}
	list := informer.ByIndex[discoveryv1.EndpointSlice](s.slices, byService, owner.ObjectName.String())
	table := s.node.Build([]*corev1.Service{service}, list)
	s.spareMasters(owner, table)
	s.claims.Set(owner, service.CreationTimestamp.Time, table)
	check := health.Check{Port: int(service.Spec.HealthCheckNodePort)}
	if check.Port != 0 {
		check.LocalEndpoints = s.node.LocalEndpoints(list)
	}
	s.health.Set(owner.ObjectName, check)
}

func (s *state) recomputePod(owner claims.Owner) {
	pod := get[corev1.Pod](s.pods, owner.ObjectName)
	if pod == nil {
		s.claims.Release(owner)
		return
	}
	table := rules.Table{}
	for _, err := range s.node.AddHostPorts(table, []*corev1.Pod{pod}) {
		s.report(owner, "HostPortUnsupported", err.Error())
	}
	s.claims.Set(owner, pod.CreationTimestamp.Time, table)
}

// report gives a Service or pod a warning event, if it still exists.
func (s *state) report(owner claims.Owner, reason, message string) {
	if pod := get[corev1.Pod](s.pods, owner.ObjectName); owner.Pod && pod != nil {
		s.events.Event(pod, corev1.EventTypeWarning, reason, message)
	}
	if service := get[corev1.Service](s.services, owner.ObjectName); !owner.Pod && service != nil {
		s.events.Event(service, corev1.EventTypeWarning, reason, message)
	}
}

// get returns nil if there is no such object.
func get[T any](from cache.Indexer, name cache.ObjectName) *T {
	obj, _, _ := from.GetByKey(name.String()) // An informer's cache does not fail.
	found, _ := obj.(*T)
	return found
}

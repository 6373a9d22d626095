package loadbalancer

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// The names by which users address this controller.
const (
	class               = "xebec.io/load-balancer"
	sourceAnnotation    = "xebec.io/load-balancer-source"
	addressesAnnotation = "xebec.io/load-balancer-ips"
	moveAnnotation      = "xebec.io/load-balancer-move"
)

// state is the input of a plan.
type state struct {
	cluster  Cluster
	settings settings
	services []*corev1.Service // at least those that are relevant
	nodes    []node            // by name
	// endpoints returns the nodes with a ready endpoint of a Service in one family.
	endpoints func(service *corev1.Service, family corev1.IPFamily) map[string]bool
	masters   []netip.Addr
	addresses []*networkingv1.IPAddress // of all managers
	now       metav1.Time
}

// changes is the output of a plan.
type changes struct {
	services []update
	release  []*networkingv1.IPAddress // no Service uses or wants them
}

// update is what one Service needs. The addresses must be written before the status. Services that
// share an address have the same pointer for it.
type update struct {
	service   *corev1.Service
	addresses []*networkingv1.IPAddress // to create, or to update if they have a resourceVersion
	status    *corev1.ServiceStatus     // nil: unchanged
	event     *metav1.Condition         // the condition, if it has changed
}

// outcome is what a Service gets. It may have addresses in spite of a problem.
type outcome struct {
	addresses []netip.Addr
	source    source
	refused   []port // those that it does not get at the addresses
	problem   *problem
	deferred  bool // see [deferral]
}

// problem is the reason and the message of a false condition.
type problem struct{ reason, message string }

func problemf(reason, format string, args ...any) *problem {
	return &problem{reason, fmt.Sprintf(format, args...)}
}

// plan decides about all Services at once, because they compete for ports and addresses. Older
// Services choose first, but none takes what another has.
func plan(s state) (c changes) {
	services := slices.SortedFunc(slices.Values(s.services), func(a, b *corev1.Service) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	var served []*corev1.Service
	var disputed disputes
	s.nodes, disputed = s.withoutGranted()
	unusable := s.unusable()
	for _, service := range services {
		if s.serves(service, unusable) {
			served = append(served, service)
		} else if addresspool.HasCondition(service) {
			c.services = append(c.services, update{service: service, status: withdrawn(service)})
		}
	}
	pool := newAllocator(s, services, served, unusable)
	ports := heldPorts(slices.DeleteFunc(slices.Clone(served), pool.inUseBy))
	updates := make([]update, len(served))
	for i, service := range served {
		o := s.decide(service, pool, ports)
		if o.source == fromPool {
			o = pool.grant(service, o)
			o.problem = cmp.Or(o.problem, disputed.problem(o.addresses), s.onlyBehindNAT(service, o.addresses))
		}
		updates[i].service = service
		updates[i].status, updates[i].event = s.status(service, o)
	}
	writes := pool.record()
	for _, u := range updates {
		u.addresses = writes[u.service]
		if u.status != nil || len(u.addresses) > 0 {
			c.services = append(c.services, u)
		}
	}
	c.release = pool.unused()
	return c
}

// relevant reports whether a Service can matter to a plan.
func relevant(service *corev1.Service) bool {
	return service != nil && (service.Spec.Type == corev1.ServiceTypeLoadBalancer || addresspool.HasCondition(service))
}

// serves reports whether the Service is this controller's.
func (s state) serves(service *corev1.Service, unusable map[netip.Addr]string) bool {
	switch {
	case service.Spec.Type != corev1.ServiceTypeLoadBalancer:
		return false
	case service.Spec.LoadBalancerClass != nil:
		return *service.Spec.LoadBalancerClass == class
	case s.settings.source == noSource:
		return false
	case addresspool.ForeignStatus(service):
		return s.settings.known() && (service.Annotations[sourceAnnotation] != "" || s.takesOver(service, unusable))
	}
	return !s.settings.missing || addresspool.HasCondition(service)
}

// takesOver reports whether a Service of another controller is to be served, which requires that it
// can keep all its addresses.
func (s state) takesOver(service *corev1.Service, unusable map[netip.Addr]string) bool {
	available := s.settings.pools.Available(tenantOf(service))
	return s.settings.takeOver && !slices.ContainsFunc(service.Status.LoadBalancer.Ingress, func(in corev1.LoadBalancerIngress) bool {
		a, err := netip.ParseAddr(in.IP)
		return err != nil || !available.Contains(a) || unusable[a] != ""
	})
}

// withdrawn returns the status without what this controller wrote.
func withdrawn(service *corev1.Service) *corev1.ServiceStatus {
	status := service.Status.DeepCopy()
	if !addresspool.ForeignStatus(service) {
		status.LoadBalancer.Ingress = nil
	}
	meta.RemoveStatusCondition(&status.Conditions, addresspool.ReadyCondition)
	meta.RemoveStatusCondition(&status.Conditions, annotationsCondition)
	return status
}

// decide is assign, except that it leaves a Service where it is while its annotations are deferred.
func (s state) decide(service *corev1.Service, pool *allocator, ports portHolders) outcome {
	want, refusal := parseRequest(service, readForeign(service))
	deferred := deferral(service)
	if deferred == nil {
		o := s.assign(service, want, refusal, pool, ports)
		o.problem = cmp.Or(o.problem, unsupported(service))
		return o
	}
	earlier, earlierRefusal := parseRequest(service, foreign{})
	o := s.assign(service, earlier, earlierRefusal, pool, ports)
	if refusal != nil || !want.metBy(o, s.settings.pools) {
		o.problem, o.deferred = deferred, true
	}
	return o
}

// assign gives a Service what it asks for. If that fails, the Service keeps what it has.
func (s state) assign(service *corev1.Service, want request, refusal *problem, pool *allocator, ports portHolders) (o outcome) {
	var current source
	if pool.inUseBy(service) {
		current = fromPool
	} else if len(ownAddresses(service)) > 0 {
		current = fromNodes
	}
	switch {
	case refusal != nil:
	case s.settings.invalid != nil:
		refusal = problemf("InvalidSettings", "%v", s.settings.invalid)
	case s.settings.missing && (current == fromPool || service.Spec.LoadBalancerClass == nil):
		refusal = problemf("NoSettings", "ConfigMap kube-system/%s is missing: create it again", addresspool.ConfigMap)
	default:
		chosen := s.choose(service, want.source, current, pool)
		if chosen == fromPool {
			o = pool.assign(service, want)
		} else {
			o = s.assignNodes(service, ports, current == fromNodes)
		}
		if len(o.addresses) > 0 || chosen == current {
			return o
		}
		refusal = o.problem
	}
	switch current {
	case fromPool:
		o = pool.keep(service)
	case fromNodes:
		o = s.assignNodes(service, ports, true)
	}
	o.problem = cmp.Or(o.problem, refusal)
	return o
}

// choose returns fromPool or fromNodes.
func (s state) choose(service *corev1.Service, requested, current source, pool *allocator) source {
	if chosen := cmp.Or(requested, s.settings.source); chosen == fromPool || chosen == fromNodes {
		return chosen
	}
	offered := slices.ContainsFunc(service.Spec.IPFamilies, s.settings.pools.Automatic(tenantOf(service)).Has)
	if current != fromNodes && (offered || len(pool.current(service)) > 0) {
		return fromPool
	}
	return fromNodes
}

// status returns the new status and the new condition. Each is nil if it has not changed.
func (s state) status(service *corev1.Service, o outcome) (*corev1.ServiceStatus, *metav1.Condition) {
	status := service.Status.DeepCopy()
	var ports []corev1.PortStatus
	for _, p := range service.Spec.Ports {
		if !slices.Contains(o.refused, port{p.Port, p.Protocol}) {
			ports = append(ports, corev1.PortStatus{Port: p.Port, Protocol: p.Protocol})
		}
	}
	status.LoadBalancer.Ingress = nil
	for _, a := range o.addresses {
		// An entry without ports would look like that of another controller.
		if len(ports) > 0 {
			in := corev1.LoadBalancerIngress{IP: a.String(), IPMode: new(corev1.LoadBalancerIPModeVIP), Ports: ports}
			status.LoadBalancer.Ingress = append(status.LoadBalancer.Ingress, in)
		}
	}

	condition := &metav1.Condition{Type: addresspool.ReadyCondition, Status: metav1.ConditionTrue, LastTransitionTime: s.now}
	switch {
	case o.problem != nil:
		condition.Status, condition.Reason, condition.Message = metav1.ConditionFalse, o.problem.reason, o.problem.message
	case o.source == fromPool:
		condition.Reason, condition.Message = "PoolAddresses", fmt.Sprintf("The Service has the addresses %v from the pool", o.addresses)
	default:
		condition.Reason, condition.Message = "NodeAddresses", "The Service has the addresses of nodes"
	}
	if !meta.SetStatusCondition(&status.Conditions, *condition) {
		condition = nil
	}
	meta.SetStatusCondition(&status.Conditions, annotationsStatus(o, s.now))
	if equality.Semantic.DeepEqual(*status, service.Status) {
		status = nil
	}
	return status, condition
}

// statusAddresses returns the addresses in a Service's status.
func statusAddresses(service *corev1.Service) (list []netip.Addr) {
	for _, in := range service.Status.LoadBalancer.Ingress {
		if a, err := netip.ParseAddr(in.IP); err == nil {
			list = append(list, a)
		}
	}
	return list
}

// ownAddresses returns the addresses in a Service's status, unless another controller wrote them.
func ownAddresses(service *corev1.Service) []netip.Addr {
	if addresspool.ForeignStatus(service) {
		return nil
	}
	return statusAddresses(service)
}

func nameOf(service *corev1.Service) cache.ObjectName { return cache.MetaObjectToName(service) }

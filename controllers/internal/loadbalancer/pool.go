package loadbalancer

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// allocator gives out the pool's addresses during one plan.
//
// An address belongs to the Service that its IPAddress object names. The object is created before
// the address enters the Service's status, and deleted after it has left it. Because a name can be
// created only once, not even two controllers at the same time give an address twice.
type allocator struct {
	state
	objects   map[netip.Addr]*networkingv1.IPAddress // this controller's
	owned     map[cache.ObjectName][]netip.Addr      // the keys of objects, by Service
	users     map[netip.Addr]user                    // of all addresses that are not free
	requested map[netip.Addr]bool                    // by some Service, so not for the others
	needed    map[netip.Addr]bool                    // objects that must stay
}

// user is a Service or, with only a description, something else that has an address.
type user struct {
	service     cache.ObjectName
	description string
}

func serviceUser(name cache.ObjectName) user { return user{name, "Service " + name.String()} }

func managed(object *networkingv1.IPAddress) bool {
	return object != nil && object.Labels[networkingv1.LabelManagedBy] == addresspool.Manager
}

func newAllocator(s state, served []*corev1.Service) *allocator {
	p := &allocator{
		state: s, objects: map[netip.Addr]*networkingv1.IPAddress{}, owned: map[cache.ObjectName][]netip.Addr{},
		users: map[netip.Addr]user{}, requested: map[netip.Addr]bool{}, needed: map[netip.Addr]bool{},
	}
	// Later claims override earlier ones: a status, an object, a host.
	for _, service := range s.services {
		for _, a := range statusAddresses(service) {
			p.users[a] = serviceUser(nameOf(service))
		}
	}
	for _, object := range s.addresses {
		a, err := netip.ParseAddr(object.Name)
		if err != nil || !managed(object) {
			p.users[a] = user{description: "the IPAddress object of that name"}
			continue
		}
		owner := cache.NewObjectName(object.Spec.ParentRef.Namespace, object.Spec.ParentRef.Name)
		p.objects[a], p.owned[owner], p.users[a] = object, append(p.owned[owner], a), serviceUser(owner)
	}
	for _, a := range s.masters {
		p.users[a] = user{description: "a master"}
	}
	for _, n := range s.nodes {
		for _, a := range n.all {
			p.users[a] = user{description: "node " + n.name}
		}
	}
	p.users[s.cluster.APIAddress] = user{description: "the API"}

	for _, service := range s.services {
		for _, a := range ownAddresses(service) {
			p.needed[a] = p.needed[a] || slices.Contains(p.owned[nameOf(service)], a)
		}
	}
	for _, service := range served {
		want, _ := parseRequest(service)
		for _, a := range want.addresses {
			p.requested[a] = true
		}
	}
	return p
}

// current returns the addresses that a Service has, those in its status first. They include one
// whose object was deleted, as by a restore from a backup of only the Services.
func (p *allocator) current(service *corev1.Service) []netip.Addr {
	name := nameOf(service)
	list := slices.DeleteFunc(statusAddresses(service), func(a netip.Addr) bool {
		return !p.settings.pool.Contains(a) && !slices.Contains(p.owned[name], a)
	})
	list = append(list, slices.SortedFunc(slices.Values(p.owned[name]), netip.Addr.Compare)...)
	return slices.DeleteFunc(list, func(a netip.Addr) bool {
		return p.users[a].service != name || p.settings.known() && !p.settings.pool.Contains(a)
	})
}

// inUseBy reports whether a Service's addresses are from the pool, or from an earlier one.
func (p *allocator) inUseBy(service *corev1.Service) bool {
	listed := ownAddresses(service)
	if len(listed) == 0 {
		return len(p.current(service)) > 0
	}
	return slices.Contains(p.owned[nameOf(service)], listed[0]) || slices.Contains(p.current(service), listed[0])
}

// keep returns the addresses that a Service has, and adds none.
func (p *allocator) keep(service *corev1.Service) outcome {
	o := outcome{source: fromPool}
	for _, family := range service.Spec.IPFamilies {
		if a := ofFamily(p.current(service), family); a.IsValid() {
			o.addresses = append(o.addresses, a)
		}
	}
	return o
}

// assign gives a Service one address of each of its families that the pool has.
func (p *allocator) assign(service *corev1.Service, requested []netip.Addr) outcome {
	const where = "ConfigMap kube-system/" + addresspool.ConfigMap
	o, name := outcome{source: fromPool}, nameOf(service)
	for _, family := range service.Spec.IPFamilies {
		a := ofFamily(p.current(service), family)
		want := ofFamily(requested, family)
		switch holder, taken := p.users[want]; {
		case !want.IsValid():
			if a.IsValid() || !p.settings.pool.Has(family) {
				break
			}
			if a = p.free(family); !a.IsValid() {
				o.problem = problemf("PoolExhausted", "The pool has no free %s address: add some to %s", family, where)
			}
		case !p.settings.pool.Contains(want):
			o.problem = problemf("AddressNotInPool", "The requested address %s is not in the pool: choose another, or add it to %s", want, where)
		case taken && holder.service != name:
			o.problem = problemf("AddressInUse", "The requested address %s is used by %s: choose another", want, holder.description)
		default:
			a = want
		}
		if a.IsValid() {
			p.users[a], o.addresses = serviceUser(name), append(o.addresses, a)
		}
	}
	if len(o.addresses) == 0 {
		o.problem = cmp.Or(o.problem, problemf("NoPool", "The pool has no addresses of the Service's IP families: add some to %s", where))
	}
	return o
}

func (p *allocator) free(family corev1.IPFamily) netip.Addr {
	for a := range p.settings.pool.All(family) {
		if _, taken := p.users[a]; !taken && !p.requested[a] {
			return a
		}
	}
	return netip.Addr{}
}

// record returns the objects for a Service's addresses that are missing or out of date.
func (p *allocator) record(service *corev1.Service, addresses []netip.Addr) (writes []*networkingv1.IPAddress) {
	for _, a := range addresses {
		p.needed[a] = true
		object, exists := p.objects[a]
		if !exists {
			object = newObject(service, a)
		}
		old, restricted := object.Annotations[addresspool.AnnouncersAnnotation]
		announcers := ""
		if isLocal(service) {
			announcers = p.announcers(service, a, addresspool.Fields(old))
		}
		if exists && restricted == isLocal(service) && old == announcers {
			continue
		}
		object = object.DeepCopy()
		delete(object.Annotations, addresspool.AnnouncersAnnotation)
		if isLocal(service) {
			metav1.SetMetaDataAnnotation(&object.ObjectMeta, addresspool.AnnouncersAnnotation, announcers)
		}
		writes = append(writes, object)
	}
	return writes
}

func (p *allocator) announcers(service *corev1.Service, a netip.Addr, old []string) string {
	var names []string
	for _, n := range bounded(service, p.eligible(service, familyOf(a)), func(n node) bool { return slices.Contains(old, n.name) }) {
		names = append(names, n.name)
	}
	slices.Sort(names)
	return strings.Join(names, ",")
}

func newObject(service *corev1.Service, a netip.Addr) *networkingv1.IPAddress {
	return &networkingv1.IPAddress{
		ObjectMeta: metav1.ObjectMeta{Name: a.String(), Labels: map[string]string{
			networkingv1.LabelManagedBy: addresspool.Manager, networkingv1.LabelIPAddressFamily: string(familyOf(a)),
		}},
		Spec: networkingv1.IPAddressSpec{
			ParentRef: &networkingv1.ParentReference{Resource: "services", Namespace: service.Namespace, Name: service.Name},
		},
	}
}

// unused returns the objects that no status lists and no call of record has asked for.
func (p *allocator) unused() (list []*networkingv1.IPAddress) {
	for a, object := range p.objects {
		if !p.needed[a] {
			list = append(list, object)
		}
	}
	slices.SortFunc(list, func(a, b *networkingv1.IPAddress) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

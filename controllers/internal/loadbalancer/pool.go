package loadbalancer

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

const (
	// holdersAnnotation on an IPAddress object lists the Services that have the address, the owner
	// first. Without it, the only one is the object's parent, which cannot be changed.
	holdersAnnotation = "xebec.io/services"

	settingsName = "ConfigMap kube-system/" + addresspool.ConfigMap
)

// allocator gives out the pool's addresses during one plan.
//
// An address belongs to the Services that its IPAddress object names. A Service is named there
// before the address enters its status, and until it has left it. Because an object can be created
// only once, and updated only from its latest version, not even two controllers at the same time
// give an address twice.
type allocator struct {
	state
	unusable  map[netip.Addr]string
	objects   map[netip.Addr]*networkingv1.IPAddress // this controller's
	owned     map[*corev1.Service][]netip.Addr       // the keys of objects, by Service
	claims    map[netip.Addr]*claim                  // each has a holder
	requested map[netip.Addr]bool                    // by some Service, so not for the others
}

func managed(object *networkingv1.IPAddress) bool {
	return object != nil && object.Labels[networkingv1.LabelManagedBy] == addresspool.Manager
}

// unusable describes the users of the addresses that no Service can get from a pool.
func (s state) unusable() map[netip.Addr]string {
	users := map[netip.Addr]string{}
	for _, object := range s.addresses {
		if a, err := netip.ParseAddr(object.Name); err == nil && !managed(object) {
			users[a] = "the IPAddress object of that name"
		}
	}
	for _, a := range s.masters {
		users[a] = "a master"
	}
	for _, n := range s.nodes {
		for _, a := range n.all {
			users[a] = "node " + n.name
		}
	}
	users[s.cluster.APIAddress] = "the API"
	return users
}

// newAllocator takes the Services from the oldest to the newest.
func newAllocator(s state, services, served []*corev1.Service, unusable map[netip.Addr]string) *allocator {
	p := &allocator{
		state: s, unusable: unusable, objects: map[netip.Addr]*networkingv1.IPAddress{}, owned: map[*corev1.Service][]netip.Addr{},
		claims: map[netip.Addr]*claim{}, requested: map[netip.Addr]bool{},
	}
	byName := map[string]*corev1.Service{}
	for _, service := range services {
		// A Service whose type has just changed may be there twice, from the cache and live.
		if name := nameOf(service).String(); byName[name] == nil || service.Spec.Type == corev1.ServiceTypeLoadBalancer {
			byName[name] = service
		}
	}
	for _, object := range s.addresses {
		if a, err := netip.ParseAddr(object.Name); err == nil && managed(object) {
			p.objects[a] = object
			for _, name := range addresspool.Fields(cmp.Or(object.Annotations[holdersAnnotation], parentOf(object))) {
				if service := byName[name]; service != nil {
					p.hold(a, service)
					p.owned[service] = append(p.owned[service], a)
				}
			}
		}
	}
	// A status counts only for an address that has no object.
	for _, service := range services {
		for _, a := range statusAddresses(service) {
			if p.objects[a] == nil && unusable[a] == "" {
				p.hold(a, service)
			}
		}
	}
	for a, c := range p.claims {
		for _, service := range c.holders {
			if slices.Contains(statusAddresses(service), a) {
				c.ports.addListed(service)
			}
		}
	}
	for _, service := range served {
		want, _ := parseRequest(service, readForeign(service))
		for _, a := range want.addresses {
			if s.settings.pools.Available(tenantOf(service)).Contains(a) {
				p.requested[a] = true
			}
		}
	}
	return p
}

func parentOf(object *networkingv1.IPAddress) string {
	return object.Spec.ParentRef.Namespace + "/" + object.Spec.ParentRef.Name
}

func (p *allocator) holds(a netip.Addr, service *corev1.Service) bool {
	return p.claims[a] != nil && slices.Contains(p.claims[a].holders, service)
}

func (p *allocator) hold(a netip.Addr, service *corev1.Service) *claim {
	if p.claims[a] == nil {
		p.claims[a] = &claim{ports: portHolders{}}
	}
	if !p.holds(a, service) {
		p.claims[a].holders = append(p.claims[a].holders, service)
	}
	return p.claims[a]
}

// current returns the addresses that a Service has, those in its status first. They include one
// whose object was deleted, as by a restore from a backup of only the Services.
func (p *allocator) current(service *corev1.Service) []netip.Addr {
	available := p.settings.pools.Available(tenantOf(service))
	list := append(statusAddresses(service), slices.SortedFunc(slices.Values(p.owned[service]), netip.Addr.Compare)...)
	return slices.DeleteFunc(list, func(a netip.Addr) bool {
		allowed := available.Contains(a) || !p.settings.known() && slices.Contains(p.owned[service], a)
		return !allowed || !p.holds(a, service) || p.unusable[a] != ""
	})
}

// inUseBy reports whether a Service's addresses are from the pool, or from an earlier one.
func (p *allocator) inUseBy(service *corev1.Service) bool {
	listed := ownAddresses(service)
	if len(listed) == 0 {
		return len(p.current(service)) > 0
	}
	return slices.Contains(p.owned[service], listed[0]) || slices.Contains(p.current(service), listed[0])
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

// assign chooses one address for each of a Service's families that its pool has.
func (p *allocator) assign(service *corev1.Service, r request) outcome {
	pools, tenant := p.settings.pools, tenantOf(service)
	allowed, automatic, name := pools.Available(tenant), pools.Automatic(tenant), "the pool"
	if r.pool != "" {
		named, exists := pools.Named[r.pool]
		if !exists || !pools.Open(r.pool, tenant) {
			o := p.keep(service)
			o.problem = problemf("NoPool", "There is no pool %.100q for namespace %s: remove MetalLB's annotation address-pool, or add the pool to %s", r.pool, tenant, settingsName)
			return o
		}
		allowed, automatic, name = named, named, "the pool "+r.pool
	}
	o := outcome{source: fromPool}
	for _, family := range service.Spec.IPFamilies {
		a, want := ofFamily(p.current(service), family), ofFamily(r.addresses, family)
		var refusal *problem
		switch {
		case want.IsValid() && !allowed.Contains(want):
			refusal = problemf("AddressNotInPool", "The requested address %s is not in %s for namespace %s: choose another, or add it to %s", want, name, tenant, settingsName)
		case want.IsValid():
			refusal = p.refusal(want, service, r.key)
		case allowed.Contains(a) || !automatic.Has(family) && !a.IsValid():
			want = a
		default:
			if want = p.pick(service, r.key, automatic, family); !want.IsValid() {
				refusal = problemf("PoolExhausted", "There is no free %s address in %s: add some to %s", family, name, settingsName)
			}
		}
		if refusal == nil {
			a = want
		}
		if o.problem = cmp.Or(o.problem, refusal); a.IsValid() {
			o.addresses = append(o.addresses, a)
		}
	}
	if len(o.addresses) == 0 {
		o.problem = cmp.Or(o.problem, problemf("NoPool", "There are no addresses of the Service's IP families in %s: add some to %s", name, settingsName))
	}
	return o
}

// refusal returns why a Service cannot have an address of its pool, or nil.
func (p *allocator) refusal(a netip.Addr, service *corev1.Service, key string) *problem {
	c, user := p.claims[a], p.unusable[a]
	switch {
	case user != "":
	case p.holds(a, service), c == nil && p.objects[a] == nil:
		return nil
	case c == nil:
		user = "a Service that is being removed"
	case !p.serves(c.holders[0], p.unusable):
		user = "Service " + nameOf(c.holders[0]).String()
	default:
		return c.refusal(a, service, key)
	}
	return problemf("AddressInUse", "The requested address %s is used by %s: choose another", a, user)
}

// pick returns an address that the Service can share within its namespace, or else a free one.
func (p *allocator) pick(service *corev1.Service, key string, pool addresspool.Pool, family corev1.IPFamily) netip.Addr {
	if key != "" && key != kubeVIPKey {
		for _, a := range slices.SortedFunc(maps.Keys(p.claims), netip.Addr.Compare) {
			if familyOf(a) == family && pool.Contains(a) && tenantOf(p.claims[a].holders[0]) == tenantOf(service) && p.refusal(a, service, key) == nil {
				return a
			}
		}
	}
	free := func(a netip.Addr) bool {
		return p.unusable[a] == "" && p.claims[a] == nil && p.objects[a] == nil && !p.requested[a]
	}
	for _, text := range addresspool.Fields(service.Annotations[addresspool.PreferredAnnotation]) {
		if a, err := netip.ParseAddr(text); err == nil && familyOf(a) == family && pool.Contains(a) && free(a) {
			return a
		}
	}
	for a := range pool.All(family) {
		if free(a) {
			return a
		}
	}
	return netip.Addr{}
}

// record returns the objects that are missing or out of date, for each Service that was granted
// their addresses.
func (p *allocator) record() map[*corev1.Service][]*networkingv1.IPAddress {
	writes := map[*corev1.Service][]*networkingv1.IPAddress{}
	for a, c := range p.claims {
		if len(c.granted) == 0 {
			continue
		}
		holders := slices.DeleteFunc(slices.Clone(c.holders), func(service *corev1.Service) bool {
			return !slices.Contains(c.granted, service) && !slices.Contains(statusAddresses(service), a)
		})
		var names []string
		for _, service := range holders {
			names = append(names, nameOf(service).String())
		}
		old, owner := p.objects[a], holders[0]
		object := cmp.Or(old, newObject(owner, a)).DeepCopy()
		announcers := addresspool.Fields(object.Annotations[addresspool.AnnouncersAnnotation])
		delete(object.Annotations, addresspool.AnnouncersAnnotation)
		delete(object.Annotations, holdersAnnotation)
		if isLocal(owner) {
			metav1.SetMetaDataAnnotation(&object.ObjectMeta, addresspool.AnnouncersAnnotation, p.announcers(owner, a, announcers))
		}
		if list := strings.Join(names, ","); list != parentOf(object) {
			metav1.SetMetaDataAnnotation(&object.ObjectMeta, holdersAnnotation, list)
		}
		if old == nil || !maps.Equal(old.Annotations, object.Annotations) {
			for _, service := range c.granted {
				writes[service] = append(writes[service], object)
			}
		}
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

// unused returns the objects whose address no holder has in its status or was granted.
func (p *allocator) unused() (list []*networkingv1.IPAddress) {
	for a, object := range p.objects {
		lists := func(service *corev1.Service) bool { return slices.Contains(ownAddresses(service), a) }
		if c := p.claims[a]; c == nil || len(c.granted) == 0 && !slices.ContainsFunc(c.holders, lists) {
			list = append(list, object)
		}
	}
	slices.SortFunc(list, func(a, b *networkingv1.IPAddress) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

package loadbalancer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// world is a cluster in which plans take effect at once. It starts with two nodes and empty settings.
type world struct {
	state
	data  map[string]string // nil: no ConfigMap
	ready map[string]bool   // nodes with an endpoint
}

func newNode(name string, addresses ...string) node {
	n := node{name: name, usable: true}
	for _, a := range addresses {
		n.all = append(n.all, netip.MustParseAddr(a))
	}
	return n
}

func newWorld() *world {
	w := &world{data: map[string]string{}}
	w.cluster = Cluster{MasterPorts: []uint16{7443}, APIAddress: netip.MustParseAddr("10.0.0.9")}
	w.nodes = []node{newNode("n1", "10.0.0.1", "fd00::1"), newNode("n2", "10.0.0.2")}
	w.masters = []netip.Addr{netip.MustParseAddr("10.0.0.3")}
	w.endpoints = func(*corev1.Service, corev1.IPFamily) map[string]bool { return w.ready }
	return w
}

func newService(name string, port int32) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, Annotations: map[string]string{}},
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol},
			Ports: []corev1.ServicePort{{Port: port, Protocol: corev1.ProtocolTCP}},
		},
	}
}

// get returns a Service, and adds it with port 80 if it is missing. "a" is older than "b".
func (w *world) get(name string) *corev1.Service {
	for _, s := range w.services {
		if s.Name == name {
			return s
		}
	}
	w.services = append(w.services, newService(name, 80))
	return w.get(name)
}

func (w *world) remove(name string) {
	w.services = slices.DeleteFunc(w.services, func(s *corev1.Service) bool { return s.Name == name })
}

func (w *world) settle(t *testing.T) {
	t.Helper()
	w.settings = parseSettings(nil, w.cluster)
	if w.data != nil {
		w.settings = parseSettings(&corev1.ConfigMap{Data: w.data}, w.cluster)
	}
	drop := func(name string) {
		w.addresses = slices.DeleteFunc(w.addresses, func(o *networkingv1.IPAddress) bool { return o.Name == name })
	}
	for range 5 {
		c := plan(w.state)
		if len(c.services)+len(c.release) == 0 {
			return
		}
		for _, u := range c.services {
			for _, object := range u.addresses {
				drop(object.Name)
				w.addresses = append(w.addresses, object)
			}
			if u.status != nil {
				u.service.Status = *u.status
			}
		}
		for _, object := range c.release {
			drop(object.Name)
		}
	}
	t.Fatalf("the plan does not settle: %s", w)
}

func describe(s *corev1.Service) string {
	text := fmt.Sprint(s.Name, statusAddresses(s))
	if c := meta.FindStatusCondition(s.Status.Conditions, addresspool.ReadyCondition); c != nil && c.Status == metav1.ConditionFalse {
		text += c.Reason
	}
	return text
}

// String lists the Services, and after a slash the IPAddress objects.
func (w *world) String() string {
	var services, objects []string
	for _, s := range w.services {
		services = append(services, describe(s))
	}
	for _, o := range w.addresses {
		text := "/" + o.Name
		if nodes, ok := o.Annotations[addresspool.AnnouncersAnnotation]; ok {
			text += "@" + nodes
		}
		objects = append(objects, text)
	}
	slices.Sort(services)
	slices.Sort(objects)
	return strings.Join(append(services, objects...), " ")
}

func TestRefusedPortLeavesTheOthersWorking(t *testing.T) {
	w := newWorld()
	a, _ := w.get("a"), w.get("b")
	w.settle(t)
	a.Spec.Ports = append(a.Spec.Ports, corev1.ServicePort{Port: 22, Protocol: corev1.ProtocolTCP})
	w.settle(t)
	if got, want := w.String(), "a[10.0.0.1 10.0.0.2]PortReserved b[]PortInUse"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	if ports := a.Status.LoadBalancer.Ingress[0].Ports; len(ports) != 1 || ports[0].Port != 80 {
		t.Errorf("the status lists the ports %v, want only 80", ports)
	}
}

func TestPlan(t *testing.T) {
	type step struct {
		change func(*world)
		want   string
	}
	const nodes = "[10.0.0.1 10.0.0.2]"
	add := func(names ...string) func(*world) {
		return func(w *world) {
			for _, name := range names {
				w.get(name)
			}
		}
	}
	set := func(key, value string) func(*world) { return func(w *world) { w.data[key] = value } }
	port := func(name string, n int32) func(*world) { return func(w *world) { w.get(name).Spec.Ports[0].Port = n } }
	ask := func(name, ip string) func(*world) { return func(w *world) { w.get(name).Spec.LoadBalancerIP = ip } }
	annotate := func(key, value string) func(*world) { return func(w *world) { w.get("a").Annotations[key] = value } }
	local := func(w *world) { w.get("a").Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal }
	dual := func(w *world) {
		w.get("a").Spec.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol, corev1.IPv4Protocol}
	}
	foreign := func(ip string) func(*world) {
		return func(w *world) { w.get("a").Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: ip}} }
	}
	pool := step{set("addresses", "10.0.0.10-10.0.0.11"), ""}
	mark := func(name, key, value string) func(*world) {
		return func(w *world) { w.get(name).Annotations[key] = value }
	}
	both := func(changes ...func(*world)) func(*world) {
		return func(w *world) {
			for _, change := range changes {
				change(w)
			}
		}
	}
	const fixed, named, key = "metallb.io/loadBalancerIPs", "metallb.io/address-pool", "metallb.io/allow-shared-ip"
	sharing := func(name string, n int32) func(*world) {
		return both(mark(name, key, "dns"), ask(name, "10.0.0.11"), port(name, n))
	}
	in := func(name, namespace string) func(*world) { return func(w *world) { w.get(name).Namespace = namespace } }
	localTo := func(name, app string) func(*world) {
		return func(w *world) {
			spec := &w.get(name).Spec
			spec.ExternalTrafficPolicy, spec.Selector = corev1.ServiceExternalTrafficPolicyLocal, map[string]string{"app": app}
		}
	}
	// An earlier release wrote the status of a.
	upgrade := func(w *world) { meta.RemoveStatusCondition(&w.get("a").Status.Conditions, annotationsCondition) }
	assigned := func(name, ip string) func(*world) {
		return func(w *world) { w.get(name).Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: ip}} }
	}
	const shared = "a[10.0.0.11] b[10.0.0.11] /10.0.0.11"

	for name, steps := range map[string][]step{
		"follows the nodes": {
			{add("a"), "a" + nodes},
			{dual, "a[fd00::1 10.0.0.1 10.0.0.2]"},
			{func(w *world) { w.nodes[1].usable = false }, "a[fd00::1 10.0.0.1]"},
			{func(w *world) { w.nodes = nil }, "a[]NoNodes"},
		},
		"policy Local keeps its port without endpoints": {
			{local, "a[]NoNodes"},
			{func(w *world) { w.ready = map[string]bool{"n2": true} }, "a[10.0.0.2]"},
			{func(w *world) { w.ready = nil; w.get("b") }, "a[10.0.0.2]NoNodes b[]PortInUse"},
		},
		"the holder keeps a port": {
			{add("b"), "b" + nodes},
			{add("a"), "a[]PortInUse b" + nodes},
			{port("a", 81), "a" + nodes + " b" + nodes},
			{port("a", 80), "a[]PortInUse b" + nodes},
			{func(w *world) { w.remove("b") }, "a" + nodes},
			{func(w *world) { w.get("c").Spec.Ports[0].Protocol = corev1.ProtocolUDP }, "a" + nodes + " c" + nodes},
		},
		"the older of two new Services wins": {{add("b", "a"), "a" + nodes + " b[]PortInUse"}},
		"the port of a federation's links": {
			{port("a", 51821), "a" + nodes},
			{func(w *world) { w.get("a").Spec.Ports[0].Protocol = corev1.ProtocolUDP }, "a[]PortReserved"},
		},
		"reserved ports": {
			{port("a", 6443), "a[]PortReserved"}, {port("a", 7443), "a[]PortReserved"}, {port("a", 30000), "a[]PortReserved"},
			{port("a", 22), "a[]PortReserved"},
			{set("reservedPorts", "2222"), "a" + nodes},
			{set("reservedPorts", "ssh"), "a" + nodes + "InvalidSettings"},
			{set("reservedPorts", "22"), "a[]PortReserved"},
			{pool.change, "a[10.0.0.10] /10.0.0.10"},
		},
		"classes": {
			{func(w *world) { w.get("a").Spec.LoadBalancerClass = new("example.com/other") }, "a[]"},
			{func(w *world) { w.data = nil; w.get("b"); w.get("c").Spec.LoadBalancerClass = new(class) }, "a[] b[] c" + nodes},
		},
		"another controller": {
			{foreign("10.0.0.10"), "a[10.0.0.10]"},
			{func(w *world) { pool.change(w); w.get("b") }, "a[10.0.0.10] b[10.0.0.11] /10.0.0.11"},
			{annotate(sourceAnnotation, "pool"), "a[10.0.0.10] b[10.0.0.11] /10.0.0.10 /10.0.0.11"},
			{set("default", "none"), "a[] b[]"},
		},
		"yields when overwritten": {pool, {add("a"), "a[10.0.0.10] /10.0.0.10"}, {foreign("192.0.2.1"), "a[192.0.2.1]"}},
		"exhaustion and release": {
			pool,
			{add("b", "c"), "b[10.0.0.10] c[10.0.0.11] /10.0.0.10 /10.0.0.11"},
			{add("a"), "a[]PoolExhausted b[10.0.0.10] c[10.0.0.11] /10.0.0.10 /10.0.0.11"},
			{func(w *world) { w.remove("c") }, "a[10.0.0.11] b[10.0.0.10] /10.0.0.10 /10.0.0.11"},
			{func(w *world) { w.addresses = nil }, "a[10.0.0.11] b[10.0.0.10] /10.0.0.10 /10.0.0.11"},
			{func(w *world) { w.get("b").Spec.Type = corev1.ServiceTypeClusterIP }, "a[10.0.0.11] b[] /10.0.0.11"},
			{set("addresses", "10.0.0.20"), "a[10.0.0.20] b[] /10.0.0.20"},
			{set("addresses", ""), "a" + nodes + " b[]"},
		},
		"skips the addresses of nodes, masters and the API": {
			{set("addresses", "10.0.0.1-10.0.0.3 10.0.0.9-10.0.0.10"), ""}, {add("a"), "a[10.0.0.10] /10.0.0.10"},
			{ask("a", "10.0.0.1"), "a[10.0.0.10]AddressInUse /10.0.0.10"},
		},
		"bad settings take nothing away": {
			pool,
			{add("a"), "a[10.0.0.10] /10.0.0.10"},
			{func(w *world) { w.data = map[string]string{"adresses": "10.0.0.10"}; w.get("b") }, "a[10.0.0.10]InvalidSettings b[]InvalidSettings /10.0.0.10"},
			{func(w *world) { w.data = nil; w.remove("b") }, "a[10.0.0.10]NoSettings /10.0.0.10"},
		},
		"requests": {
			pool,
			{func(w *world) { w.get("a"); ask("b", "10.0.0.10")(w) }, "a[10.0.0.11] b[10.0.0.10] /10.0.0.10 /10.0.0.11"},
			{ask("a", "10.0.0.10"), "a[10.0.0.11]AddressInUse b[10.0.0.10] /10.0.0.10 /10.0.0.11"},
			{func(w *world) { w.remove("b") }, "a[10.0.0.10] /10.0.0.10"},
			{ask("a", "10.0.0.254"), "a[10.0.0.10]AddressNotInPool /10.0.0.10"},
			{ask("a", "fd00::10"), "a[10.0.0.10]InvalidRequest /10.0.0.10"},
			{ask("a", "many"), "a[10.0.0.10]InvalidRequest /10.0.0.10"},
		},
		"an address outside the pool is never recorded": {
			pool,
			{ask("a", "10.0.0.254"), "a[]AddressNotInPool"},
			{func(w *world) {
				ask("a", "")(w)
				w.get("a").Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.0.0.254", Ports: []corev1.PortStatus{{Port: 80}}}}
			}, "a" + nodes},
		},
		"dual stack": {
			pool,
			{dual, "a[10.0.0.10] /10.0.0.10"},
			{set("addresses", "10.0.0.10/31,fd00::100/120"), "a[fd00::100 10.0.0.10] /10.0.0.10 /fd00::100"},
			{annotate(addressesAnnotation, "10.0.0.11, fd00::1ff"), "a[fd00::1ff 10.0.0.11] /10.0.0.11 /fd00::1ff"},
			{annotate(addressesAnnotation, "10.0.0.10,10.0.0.11"), "a[fd00::1ff 10.0.0.11]InvalidRequest /10.0.0.11 /fd00::1ff"},
		},
		"a preferred address": {
			{func(w *world) {
				pool.change(w)
				annotate("xebec.io/load-balancer-preferred-ips", "192.0.2.1,10.0.0.11")(w)
				set("default", "pool")(w)
			}, "a[10.0.0.11] /10.0.0.11"},
		},
		"choice of the source": {
			{add("a"), "a" + nodes},
			{annotate(sourceAnnotation, "pool"), "a" + nodes + "NoPool"},
			{func(w *world) { annotate(sourceAnnotation, "")(w); pool.change(w) }, "a" + nodes},
			{set("default", "pool"), "a[10.0.0.10] /10.0.0.10"},
			{annotate(sourceAnnotation, "node"), "a[10.0.0.10]InvalidRequest /10.0.0.10"},
			{func(w *world) { annotate(sourceAnnotation, "nodes")(w); port("a", 22)(w) }, "a[10.0.0.10]PortReserved /10.0.0.10"},
			{port("a", 80), "a" + nodes},
		},
		"fixed addresses of MetalLB and kube-vip": {
			{annotate(fixed, "10.0.0.11"), "a[]AddressNotInPool"},
			{pool.change, "a[10.0.0.11] /10.0.0.11"},
			{annotate("metallb.universe.tf/loadBalancerIPs", "10.0.0.10"), "a[10.0.0.11] /10.0.0.11"},
			{func(w *world) { delete(w.get("a").Annotations, fixed) }, "a[10.0.0.10] /10.0.0.10"},
			{both(dual, set("pool.six", "fd00::100/120"), annotate(fixed, "10.0.0.10, fd00::105")), "a[fd00::105 10.0.0.10] /10.0.0.10 /fd00::105"},
			{func(w *world) { w.remove("a") }, ""},
			{annotate(kubeVIPAddresses, "0.0.0.0"), "a[]InvalidRequest"},
			{both(annotate(kubeVIPAddresses, "10.0.0.11"), ask("a", "10.0.0.10")), "a[]InvalidRequest"},
			{ask("a", "10.0.0.11"), "a[10.0.0.11] /10.0.0.11"},
			{both(mark("b", kubeVIPAddresses, "10.0.0.11"), port("b", 81)), shared},
			{annotate(kubeVIPEgress, "true"), "a[10.0.0.11]UnsupportedAnnotation b[10.0.0.11] /10.0.0.11"},
		},
		"named pools": {
			pool,
			{annotate(named, "dmz"), "a[]NoPool"},
			{set("pool.dmz", "10.0.0.20"), "a[10.0.0.20] /10.0.0.20"},
			{mark("b", named, "dmz"), "a[10.0.0.20] b[]PoolExhausted /10.0.0.20"},
			{ask("b", "10.0.0.10"), "a[10.0.0.20] b[]AddressNotInPool /10.0.0.20"},
			{func(w *world) { w.remove("b"); annotate(named, "lan")(w) }, "a[10.0.0.20]NoPool /10.0.0.20"},
			{set("pool.lan", "10.0.0.11"), "a[10.0.0.11] /10.0.0.11"},
		},
		"a pool for one namespace": {
			pool,
			{both(set("namespaces.shop", "shop"), in("a", "shop")), "a[]InvalidSettings"},
			{set("pool.shop", "10.0.0.20/31"), "a[10.0.0.20] /10.0.0.20"},
			{both(ask("b", "10.0.0.21"), mark("c", named, "shop"), add("d")), "a[10.0.0.20] b[]AddressNotInPool c[]NoPool d[10.0.0.10] /10.0.0.10 /10.0.0.20"},
		},
		"a refused request reserves nothing": {
			{both(set("pool.shop", "10.0.0.20"), set("namespaces.shop", "shop"), ask("a", "10.0.0.20"), in("b", "shop")), "a[]AddressNotInPool b[10.0.0.20] /10.0.0.20"},
		},
		"a node cannot take an address": {
			pool,
			{both(add("a"), mark("b", sourceAnnotation, "nodes")), "a[10.0.0.10] b" + nodes + " /10.0.0.10"},
			{func(w *world) { w.nodes[1] = newNode("n2", "10.0.0.10", "10.0.0.2") }, "a[10.0.0.10]AddressConflict b" + nodes + " /10.0.0.10"},
			{set("addresses", "10.0.0.11"), "a[10.0.0.11] b[10.0.0.1 10.0.0.10] /10.0.0.11"},
		},
		"a shared address outlives its owner": {
			pool,
			{both(sharing("a", 80), sharing("b", 81)), shared},
			{func(w *world) { w.addresses = nil }, shared},
			{sharing("c", 81), "a[10.0.0.11] b[10.0.0.11] c[]PortInUse /10.0.0.11"},
			{both(port("c", 82), mark("c", key, "other")), "a[10.0.0.11] b[10.0.0.11] c[]AddressInUse /10.0.0.11"},
			{func(w *world) { w.remove("a"); w.remove("c") }, "b[10.0.0.11] /10.0.0.11"},
			{func(w *world) { w.remove("b") }, ""},
		},
		"a key alone shares an address": {
			pool,
			{both(annotate(key, "dns"), mark("b", key, "dns"), port("b", 81), mark("c", key, "dns")), "a[10.0.0.10] b[10.0.0.10] c[10.0.0.11] /10.0.0.10 /10.0.0.11"},
		},
		"an edit takes no port of a shared address": {
			pool,
			{both(sharing("a", 80), sharing("b", 81)), shared},
			{both(ask("a", ""), port("a", 81)), "a[]PortInUse b[10.0.0.11] /10.0.0.11"},
			{port("a", 82), shared},
		},
		"another namespace needs the owner's consent": {
			pool,
			{both(sharing("a", 80), sharing("b", 81), in("b", "shop"), mark("b", addresspool.ShareAnnotation, "*")), "a[10.0.0.11] b[]AddressInUse /10.0.0.11"},
			{annotate(addresspool.ShareAnnotation, "blog, shop"), shared},
			{annotate(addresspool.ShareAnnotation, ""), "a[10.0.0.11] b[10.0.0.11]AddressInUse /10.0.0.11"},
			{port("b", 443), "a[10.0.0.11] b[]AddressInUse /10.0.0.11"},
		},
		"so does a Gateway of another namespace": {
			pool,
			{both(sharing("a", 80), in("a", "kube-system"), sharing("b", 81), in("b", "kube-system"), mark("b", "xebec.io/gateway", "shop/main")), "a[10.0.0.11] b[]AddressInUse /10.0.0.11"},
		},
		"the owner decides who announces a shared address": {
			pool,
			{both(sharing("a", 80), sharing("b", 81), localTo("b", "dns")), "a[10.0.0.11] b[]AddressInUse /10.0.0.11"},
			{localTo("a", "web"), "a[10.0.0.11] b[]AddressInUse /10.0.0.11@"},
			{both(localTo("a", "dns"), func(w *world) { w.ready = map[string]bool{"n2": true} }), shared + "@n2"},
			{func(w *world) { w.get("a").Spec.ExternalTrafficPolicy = "" }, "a[10.0.0.11] b[10.0.0.11]AddressInUse /10.0.0.11"},
		},
		"an upgrade moves no Service": {
			{add("a"), "a" + nodes},
			{both(upgrade, annotate(fixed, "10.0.0.10"), pool.change), "a" + nodes + "AnnotationsDeferred"},
			{annotate(moveAnnotation, "true"), "a[10.0.0.10] /10.0.0.10"},
			{both(upgrade, annotate(moveAnnotation, "")), "a[10.0.0.10] /10.0.0.10"},
			{both(upgrade, annotate(named, "lan")), "a[10.0.0.10]AnnotationsDeferred /10.0.0.10"},
			{set("pool.lan", "10.0.0.10/31"), "a[10.0.0.10] /10.0.0.10"},
			{both(upgrade, annotate(fixed, "10.0.0.12")), "a[10.0.0.10]AnnotationsDeferred /10.0.0.10"},
			{annotate(fixed, "10.0.0.11"), "a[10.0.0.11] /10.0.0.11"},
		},
		"taking over keeps addresses": {
			{both(set("pool.old", "10.0.0.9-10.0.0.11"), set("takeOver", "true"), set("default", "none"),
				annotate(key, "dns"), mark("b", key, "dns"), port("b", 81),
				assigned("a", "10.0.0.11"), assigned("b", "10.0.0.11"), assigned("c", "192.0.2.1"), assigned("d", "10.0.0.9")),
				"a[10.0.0.11] b[10.0.0.11] c[192.0.2.1] d[10.0.0.9]"},
			{set("default", ""), "a[10.0.0.11] b[10.0.0.11] c[192.0.2.1] d[10.0.0.9] /10.0.0.11"},
		},
		"announcers": {
			pool,
			{local, "a[10.0.0.10] /10.0.0.10@"},
			{func(w *world) { w.ready = map[string]bool{"n1": true, "n2": true} }, "a[10.0.0.10] /10.0.0.10@n1,n2"},
			{func(w *world) { w.nodes[0].usable = false }, "a[10.0.0.10] /10.0.0.10@n2"},
			{func(w *world) { w.get("a").Spec.ExternalTrafficPolicy = "" }, "a[10.0.0.10] /10.0.0.10"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			for i, step := range steps {
				step.change(w)
				if w.settle(t); w.String() != step.want {
					t.Fatalf("step %d: got %s, want %s", i+1, w, step.want)
				}
			}
		})
	}
}

func TestBigClusterHasBoundedStableList(t *testing.T) {
	w := newWorld()
	w.nodes = nil
	for i := range 1000 {
		w.nodes = append(w.nodes, newNode(fmt.Sprintf("n%04d", i), fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250)))
	}
	a := w.get("a")
	w.settle(t)
	before := statusAddresses(a)
	w.nodes = slices.DeleteFunc(w.nodes, func(n node) bool {
		return n.all[0] == before[0] || n.name < "n0100" && !slices.Contains(before, n.all[0])
	})
	w.settle(t)
	after := statusAddresses(a)
	added := slices.DeleteFunc(slices.Clone(after), func(a netip.Addr) bool { return slices.Contains(before, a) })
	if len(before) != maxNodes || len(after) != maxNodes || len(added) != 1 {
		t.Errorf("before the loss of one listed node: %v\nafter: %v", before, after)
	}
}

func TestLocalServiceBehindNAT(t *testing.T) {
	w := newWorld()
	w.data["addresses"], w.nodes[1].behindNAT = "10.0.0.200", true
	w.get("a").Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	for node, want := range map[string]string{"n1": "a[10.0.0.200]", "n2": "a[10.0.0.200]OnlyBehindNAT"} {
		w.ready = map[string]bool{node: true}
		if w.settle(t); describe(w.get("a")) != want {
			t.Errorf("with a pod on %s: got %s, want %s", node, w, want)
		}
	}
}

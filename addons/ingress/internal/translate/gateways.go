package translate

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// ownAddressAnnotation with the value "true", on a class, gives each Gateway a LoadBalancer of its
// own even without Xebec's address pool. On a Gateway it needs the pool: the Service would otherwise
// compete with the shared one for the nodes' ports.
const ownAddressAnnotation = "xebec.io/own-address"

// parent is what routes attach to: a Gateway or a ListenerSet.
type parent struct {
	key       Key
	object    metav1.Object
	gateway   *gateway
	listeners []*listener
	rejected  problem
}

// gateway is a Gateway of this controller.
type gateway struct {
	*parent
	spec     *gw.GatewaySpec
	frontend *frontend
	sets     []*parent
	all      []*listener // its own, and then those of its ListenerSets

	fromPool            bool              // its own Service must not get the nodes' addresses
	requested           []string          // addresses
	unusable            problem           // with those
	labels, annotations map[string]string // for its own Service
	clientCertificate   *table.Certificate
	unresolved          problem // with that
	warnings            []problem
}

func (r *run) readGateways() {
	classes := map[gw.ObjectName]*gw.GatewayClass{}
	for _, class := range oldestFirst[*gw.GatewayClass](r.objects, GatewayClass) {
		if class.Spec.ControllerName == Controller {
			classes[gw.ObjectName(class.Name)] = class
			r.reportClass(class)
		}
	}
	for _, o := range oldestFirst[*gw.Gateway](r.objects, Gateway) {
		if class := classes[o.Spec.GatewayClassName]; class != nil {
			g := r.readGateway(o, class)
			r.gateways, r.parents[g.key] = append(r.gateways, g), g.parent
		}
	}
	for _, o := range oldestFirst[*gw.ListenerSet](r.objects, ListenerSet) {
		ref := o.Spec.ParentRef
		p := r.parents[Key{Kind(text(ref.Kind, "Gateway")), text(ref.Namespace, o.Namespace), string(ref.Name)}]
		if p != nil && p.key.Kind == Gateway && text(ref.Group, gw.GroupName) == gw.GroupName {
			r.readListenerSet(o, p.gateway)
		}
	}
	r.settlePorts()
}

func classProblem(class *gw.GatewayClass) problem {
	if class.Spec.ParametersRef != nil {
		return problemf(gw.GatewayClassReasonInvalidParameters, "remove spec.parametersRef of GatewayClass %s: the proxy takes no parameters", class.Name)
	}
	return problem{}
}

func (r *run) readGateway(o *gw.Gateway, class *gw.GatewayClass) *gateway {
	g := &gateway{parent: &parent{key: keyOf(Gateway, o), object: o, rejected: classProblem(class)}, spec: &o.Spec}
	g.gateway = g
	c := &compiler{run: r, from: g.key}
	infrastructure := o.Spec.Infrastructure
	if infrastructure != nil && infrastructure.ParametersRef != nil {
		g.rejected.note(problemf(gw.GatewayReasonInvalidParameters, "remove spec.infrastructure.parametersRef: the proxy takes no parameters"))
	}
	g.readAddresses()
	if g.frontend = r.shared; r.hasOwnAddress(g, class) {
		g.frontend = r.newFrontend(g)
		if infrastructure != nil {
			g.labels, g.annotations = tenantKeys(c, infrastructure.Labels), tenantKeys(c, infrastructure.Annotations)
		}
	} else if infrastructure != nil && len(infrastructure.Labels)+len(infrastructure.Annotations) > 0 {
		c.warn("UnsupportedValue", "spec.infrastructure is ignored, because the Gateway uses the shared address")
	}
	if o.Spec.DefaultScope == gw.GatewayDefaultScopeAll {
		c.warn("UnsupportedValue", "spec.defaultScope is not supported: routes must name the Gateway in spec.parentRefs")
	}
	if t := o.Spec.TLS; t != nil && t.Backend != nil && t.Backend.ClientCertificateRef != nil {
		g.clientCertificate, g.unresolved = c.certificateRef(*t.Backend.ClientCertificateRef, string(gw.GatewayReasonInvalidClientCertificateRef))
	}
	for _, spec := range o.Spec.Listeners {
		c.addListener(g.parent, spec)
	}
	g.warnings = c.warnings
	return g
}

// tenantKeys returns the labels or annotations that a Gateway may put on a Service in the proxy's
// namespace: not those that Kubernetes or Xebec act on.
func tenantKeys[K, V ~string](c *compiler, all map[K]V) map[string]string {
	allowed := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		domain, _, _ := strings.Cut(string(key), "/")
		reserved := key == "k8s-app" || slices.ContainsFunc([]string{".kubernetes.io", ".k8s.io", ".xebec.io"}, func(d string) bool { return strings.HasSuffix("."+domain, d) })
		if reserved && domain != "service.beta.kubernetes.io" { // which cloud load balancers read
			c.warn("UnsupportedValue", "the key %s of spec.infrastructure is ignored, because it is reserved", key)
		} else {
			allowed[string(key)] = string(all[key])
		}
	}
	return allowed
}

func (g *gateway) readAddresses() {
	families := map[bool]bool{}
	for _, a := range g.spec.Addresses {
		address, err := netip.ParseAddr(a.Value)
		switch kind := text(a.Type, "IPAddress"); {
		case kind != "IPAddress" || err != nil && a.Value != "":
			g.rejected.note(problemf(gw.GatewayReasonUnsupportedAddress, "%s %q is not an IP address", kind, a.Value))
		case a.Value == "":
		case families[address.Is4()]:
			g.unusable = problemf(gw.GatewayReasonAddressNotUsable, "a Gateway can have one address of each IP family")
		default:
			families[address.Is4()], g.requested = true, append(g.requested, address.String())
		}
	}
}

// hasOwnAddress decides between a LoadBalancer for the Gateway and the shared one. A Gateway that
// is on the shared address stays there when a pool is added, since DNS records point to it.
func (r *run) hasOwnAddress(g *gateway, class *gw.GatewayClass) bool {
	if class.Annotations[ownAddressAnnotation] == "true" {
		return true
	}
	settings := r.ownConfigMap(addresspool.ConfigMap)
	pool := strings.TrimSpace(settings[addresspool.AddressesKey]) != "" && cmp.Or(settings[addresspool.DefaultKey], "pool") == "pool"
	p, uid := place{gatewayScope, g.key.Namespace + "/" + g.key.Name}, "uid:"+string(g.object.GetUID())
	if len(g.requested) > 0 || pool && (r.record[p] != uid || g.object.GetAnnotations()[ownAddressAnnotation] == "true") {
		g.fromPool = true
		return true
	}
	r.result.Owners[p] = uid
	return false
}

func (r *run) readListenerSet(o *gw.ListenerSet, g *gateway) {
	p := &parent{key: keyOf(ListenerSet, o), object: o, gateway: g}
	g.sets, r.parents[p.key] = append(g.sets, p), p
	var allowed gw.ListenerNamespaces
	if a := g.spec.AllowedListeners; a != nil && a.Namespaces != nil {
		allowed = *a.Namespaces
	}
	switch {
	case !r.allowsNamespace(text(allowed.From, "None"), allowed.Selector, g.key.Namespace)(o.Namespace):
		p.rejected = problemf(gw.ListenerSetReasonNotAllowed, "spec.allowedListeners of %s does not allow namespace %s", g.key, o.Namespace)
	case g.rejected.exists():
		p.rejected = problemf(gw.ListenerSetReasonParentNotAccepted, "%s is not accepted", g.key)
	default:
		c := &compiler{run: r, from: p.key}
		for _, spec := range o.Spec.Listeners {
			c.addListener(p, gw.Listener(spec))
		}
	}
}

// allowsNamespace returns the test for namespaces that an object in the namespace own asks for.
func (r *run) allowsNamespace(from string, selector *metav1.LabelSelector, own string) func(string) bool {
	if from != string(gw.NamespacesFromSelector) {
		return func(name string) bool { return from == "All" || from == "Same" && name == own }
	}
	s, err := metav1.LabelSelectorAsSelector(selector)
	return func(name string) bool {
		namespace := r.objects.Get(Key{Namespace, "", name})
		return err == nil && namespace != nil && s.Matches(labels.Set(namespace.GetLabels()))
	}
}

package diagnose

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress"
)

// proxyName is that of the ingress proxy's DaemonSet in kube-system.
const proxyName = "xebec-ingress"

// middlewares is Traefik's resource, which Ingresses refer to.
var middlewares = &resource{
	GroupVersionResource: schema.GroupVersionResource{Group: "traefik.io", Version: "v1alpha1", Resource: "middlewares"},
	kind:                 "Middleware", item: reflect.TypeFor[unstructured.Unstructured](), namespaced: true,
}

// routing holds the verdicts of the ingress proxy's translator.
type routing struct {
	loaded   bool
	verdicts map[Object][]ingress.Objection // of the objects that the proxy handles; nil without a table
	unread   []string                       // Secrets, ConfigMaps and Middlewares, as the translator names them
}

// routeTable builds the proxy's route table, if the caller may read all that goes into it. Of
// Secrets it reads only those in namespaces that the question leads to.
func (q *inquiry) routeTable(first object) *routing {
	r := &q.routing
	if r.loaded {
		return r
	}
	r.loaded = true
	wanted := filter(resources, func(r *resource) bool {
		return r.Group == gw.GroupName || slices.Contains([]string{"Namespace", "Service", "Ingress", "IngressClass"}, r.kind)
	})
	q.prefetch(wanted, "")
	var objects []metav1.Object
	namespaces := []string{metav1.NamespaceSystem, first.GetNamespace()}
	for _, res := range wanted {
		l := q.cached(res, "")
		if l.err != nil {
			q.failed("the route table, which needs all "+res.Resource, "", l.err)
			return r
		}
		for _, o := range l.items {
			objects = append(objects, o)
		}
	}
	for _, ref := range routeOf(first).parents {
		namespaces = append(namespaces, string(ptr.Deref(ref.Namespace, "")))
	}
	r.verdicts = map[Object][]ingress.Objection{}
	verdicts := ingress.DryRun(metav1.NamespaceSystem, objects, func(kind, namespace, name string) metav1.Object {
		var o object
		found := unknown
		if q.scope == "" || slices.Contains(namespaces, namespace) || kind == middlewares.kind {
			o, found = q.get(cmp.Or(resourceNamed("", kind), middlewares), namespace, name)
		}
		if found == unknown {
			r.unread = append(r.unread, kind+" "+namespace+"/"+name)
		}
		return o
	})
	for o, objections := range verdicts {
		r.verdicts[identify(o.(object))] = objections
	}
	return r
}

// objections returns what the proxy's translator has against an object. For another controller's
// object, or without a route table, the published conditions stand in.
func (q *inquiry) objections(o object, published []metav1.Condition) (causes []*cause) {
	table := q.routeTable(o)
	objections, ours := table.verdicts[identify(o)]
	for _, c := range published {
		failed := c.Status == metav1.ConditionFalse && slices.Contains([]string{"Accepted", "ResolvedRefs", "Programmed"}, c.Type) ||
			c.Status == metav1.ConditionTrue && c.Type == "Conflicted"
		if !ours && failed && c.ObservedGeneration == o.GetGeneration() {
			objections = append(objections, ingress.Objection{Reason: c.Reason, Message: c.Message})
		}
	}
	if !q.asked(o) && !q.lasted(o.GetCreationTimestamp(), brief) {
		return nil
	}
	for _, objection := range objections {
		f := Finding{Code: objection.Reason, Object: identify(o), Cause: about(o, sentence(objection.Message)), Next: kubectl("edit", identify(o))}
		// The translator takes what it is not given for missing.
		if i := slices.IndexFunc(table.unread, func(name string) bool { return strings.Contains(objection.Message, name+" ") }); i >= 0 {
			q.skip(table.unread[i] + ": it was not read")
			continue
		}
		switch objection.Reason {
		case string(gw.GatewayReasonAddressNotAssigned), string(gw.GatewayReasonPending):
			if faults := q.proxyFaults(ours); faults != nil || !q.lasted(o.GetCreationTimestamp(), 2*slow) {
				causes = append(append(causes, faults...), q.underWay("%s is waiting for an address.", identify(o))...)
				continue
			}
			f.Next = kubectl("describe", identify(o))
		case string(gw.RouteReasonBackendNotFound):
			f.Next = kubectlIn(o.GetNamespace(), "get", "services")
		}
		if strings.Contains(objection.Message, " is ignored") {
			f.Severity = Warning
		}
		causes = append(causes, q.certain(f)...)
	}
	return causes
}

// proxyFaults explains the proxy's own pods, for an object that it handles.
func (q *inquiry) proxyFaults(ours bool) []*cause {
	if !ours {
		return nil
	}
	if proxy, found := get[*appsv1.DaemonSet](q, metav1.NamespaceSystem, proxyName); found == present && proxy.Status.NumberReady == 0 {
		return q.explain(proxy)
	}
	return nil
}

func (q *inquiry) ingress(in *networkingv1.Ingress) []*cause {
	causes := q.objections(in, nil)
	_, ours := q.routing.verdicts[identify(in)]
	hasAddress := len(in.Status.LoadBalancer.Ingress) > 0
	if !ours && !hasAddress && (q.asked(in) || q.lasted(in.CreationTimestamp, brief)) {
		causes = append(causes, q.unservedIngress(in)...)
	}
	backends := []*networkingv1.IngressBackend{in.Spec.DefaultBackend}
	for _, rule := range in.Spec.Rules {
		for _, p := range ptr.Deref(rule.HTTP, networkingv1.HTTPIngressRuleValue{}).Paths {
			backends = append(backends, &p.Backend)
		}
	}
	for _, b := range backends {
		if b != nil && b.Service != nil {
			causes = append(causes, q.ingressBackend(in, b.Service, ours)...)
		}
	}
	// Without the route table, only an event can tell that the controller has rejected it. The event
	// may be about an earlier version, so it is not certain.
	if len(causes) == 0 && q.routing.verdicts == nil && q.asked(in) {
		if e := q.lastEvent(in, func(e *corev1.Event) bool { return e.Type == corev1.EventTypeWarning }); e != nil {
			causes = q.likely(Finding{Code: e.Reason, Object: identify(in), Cause: about(in, sentence(e.Message)), Next: kubectl("describe", identify(in))})
		}
	}
	if ours && !hasAddress {
		q.underWay("%s is waiting for an address.", identify(in))
	}
	return append(causes, q.proxyFaults(ours)...)
}

func (q *inquiry) unservedIngress(in *networkingv1.Ingress) []*cause {
	f := Finding{Code: "IngressClassMissing", Object: identify(in), Next: kubectlIn("", "get", "ingressclasses")}
	name := cmp.Or(ptr.Deref(in.Spec.IngressClassName, ""), in.Annotations["kubernetes.io/ingress.class"])
	if name == "nginx" || name == "traefik" {
		if _, found := get[*networkingv1.IngressClass](q, "", "xebec"); found == present {
			f.Evidence = []string{"The built-in proxy (xebec.io/ingress) serves this class if no IngressClass has its name, and the IngressClass xebec lists it."}
			f.Next = kubectlIn("", "annotate", "--overwrite", "ingressclass", "xebec", "xebec.io/also-serves=nginx,traefik")
		}
	}
	if in.Spec.IngressClassName != nil {
		if _, found := get[*networkingv1.IngressClass](q, "", name); found == missing {
			f.Cause = fmt.Sprintf("IngressClass %s does not exist, so no controller serves Ingress %s.", name, in.Name)
			return q.certain(f)
		}
	}
	if !q.lasted(in.CreationTimestamp, slow) {
		return q.underWay("%s is waiting for an address.", identify(in))
	}
	f.Code, f.Severity, f.Cause = "NoController", Warning, fmt.Sprintf("No controller seems to serve Ingress %s.", in.Name)
	f.Evidence = slices.Insert(f.Evidence, 0, about(in, "it has no address, and its class is "+cmp.Or(name, "not set")))
	return q.likely(f)
}

// ingressBackend follows a backend to its Service. An Ingress has no conditions, so the reference
// itself is checked here unless the route table has done that.
func (q *inquiry) ingressBackend(in *networkingv1.Ingress, ref *networkingv1.IngressServiceBackend, checked bool) []*cause {
	service, found := get[*corev1.Service](q, in.Namespace, ref.Name)
	f := Finding{Code: string(gw.RouteReasonBackendNotFound), Object: identify(in), Next: kubectlIn(in.Namespace, "get", "services")}
	switch {
	case found == unknown, found == missing && (checked || !q.asked(in) && !q.lasted(in.CreationTimestamp, brief)):
		return nil
	case found == missing:
		f.Cause = about(in, fmt.Sprintf("Service %s/%s does not exist.", in.Namespace, ref.Name))
	case !checked && service.Spec.Type != corev1.ServiceTypeExternalName && !slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool {
		return p.Port == ref.Port.Number || p.Name != "" && p.Name == ref.Port.Name
	}):
		f.Cause = about(in, fmt.Sprintf("Service %s/%s has no port %s.", in.Namespace, ref.Name, cmp.Or(ref.Port.Name, fmt.Sprint(ref.Port.Number))))
	case checked:
		return append(q.explain(service), q.proxyBlocked(service, cmp.Or(ref.Port.Name, fmt.Sprint(ref.Port.Number)), corev1.ProtocolTCP)...)
	default:
		return q.explain(service)
	}
	return q.certain(f)
}

// proxyBlocked returns the policies in a backend's namespace that shut out the ingress proxy. One
// pod stands for the proxy, and one for each workload behind the Service.
func (q *inquiry) proxyBlocked(s *corev1.Service, port string, protocol corev1.Protocol) (causes []*cause) {
	if policies, _ := list[*networkingv1.NetworkPolicy](q, s.Namespace); len(policies) == 0 || len(s.Spec.Selector) == 0 {
		return nil
	}
	proxies, _ := q.selected(metav1.NamespaceSystem, map[string]string{"app.kubernetes.io/name": proxyName})
	ready := slices.IndexFunc(proxies, isReady)
	target := slices.IndexFunc(s.Spec.Ports, func(p corev1.ServicePort) bool {
		return p.Protocol == protocol && (p.Name == port || fmt.Sprint(p.Port) == port)
	})
	if ready < 0 || target < 0 {
		return nil
	}
	pods, _ := q.selected(s.Namespace, s.Spec.Selector)
	seen := map[Object]bool{}
	for _, pod := range filter(pods, isReady) {
		if number, _ := findPort(pod, s.Spec.Ports[target].TargetPort, protocol); number != 0 && pod.Status.PodIP != "" && !seen[q.workloadOf(pod)] {
			seen[q.workloadOf(pod)] = true
			stops, _ := q.policies(proxies[ready], endpoint{pod, protocol, number})
			causes = append(causes, stops...)
		}
	}
	return causes
}

func (q *inquiry) gateway(g *gw.Gateway) []*cause {
	class, found := get[*gw.GatewayClass](q, "", string(g.Spec.GatewayClassName))
	if found == missing && (q.asked(g) || q.lasted(g.CreationTimestamp, brief)) {
		return q.certain(Finding{
			Code: "GatewayClassMissing", Object: identify(g), Next: kubectlIn("", "get", "gatewayclasses"),
			Cause: fmt.Sprintf("GatewayClass %s does not exist, so no controller serves Gateway %s.", g.Spec.GatewayClassName, g.Name),
		})
	}
	var published []metav1.Condition
	for _, l := range g.Status.Listeners {
		published = append(published, listenerConditions(l.Name, l.Conditions)...)
	}
	causes := q.objections(g, append(published, g.Status.Conditions...))
	if found == present {
		causes = append(q.explain(class), causes...)
	}
	for _, l := range g.Spec.Listeners {
		causes = append(causes, q.listenerCertificates(g.Namespace, l.Hostname, l.TLS)...)
	}
	return causes
}

func (q *inquiry) listenerSet(s *gw.ListenerSet) []*cause {
	var published []metav1.Condition
	for _, l := range s.Status.Listeners {
		published = append(published, listenerConditions(l.Name, l.Conditions)...)
	}
	causes := q.objections(s, append(published, s.Status.Conditions...))
	for _, l := range s.Spec.Listeners {
		causes = append(causes, q.listenerCertificates(s.Namespace, l.Hostname, l.TLS)...)
	}
	return causes
}

// listenerConditions names a listener in the messages of its conditions. It leaves out Programmed,
// which follows from the others or from the state of the Gateway.
func listenerConditions(name gw.SectionName, conditions []metav1.Condition) (named []metav1.Condition) {
	for _, c := range conditions {
		if c.Type != string(gw.ListenerConditionProgrammed) {
			c.Message = fmt.Sprintf("listener %s: %s", name, c.Message)
			named = append(named, c)
		}
	}
	return named
}

// route checks a route's parents, then the route, then its Services.
func (q *inquiry) route(o object) (causes []*cause) {
	r := routeOf(o)
	q.routeTable(o)
	var gateways []*gw.Gateway
	for _, ref := range r.parents {
		if ptr.Deref(ref.Kind, "Gateway") != "Gateway" || ptr.Deref(ref.Group, gw.GroupName) != gw.GroupName {
			continue
		}
		namespace := string(ptr.Deref(ref.Namespace, gw.Namespace(o.GetNamespace())))
		if g, found := get[*gw.Gateway](q, namespace, string(ref.Name)); found == present {
			gateways = append(gateways, g)
		} else if found == missing && (q.asked(o) || q.lasted(o.GetCreationTimestamp(), brief)) {
			causes = append(causes, q.certain(Finding{
				Code: "GatewayMissing", Object: identify(o), Next: kubectlIn("", "get", "gateways", "--all-namespaces"),
				Cause: about(o, fmt.Sprintf("its parent, Gateway %s/%s, does not exist.", namespace, ref.Name)),
			})...)
		}
	}
	var published []metav1.Condition
	for _, parent := range r.status.Parents {
		published = append(published, parent.Conditions...)
	}
	causes = slices.Concat(causes, q.objections(o, published), explainAll(q, gateways))
	for _, ref := range r.backends {
		if ptr.Deref(ref.Kind, "Service") != "Service" || ptr.Deref(ref.Group, "") != "" || ptr.Deref(ref.Weight, 1) == 0 {
			continue
		}
		if service, found := get[*corev1.Service](q, string(ptr.Deref(ref.Namespace, gw.Namespace(o.GetNamespace()))), string(ref.Name)); found == present {
			causes = append(causes, q.explain(service)...)
			if _, ours := q.routing.verdicts[identify(o)]; ours {
				causes = append(causes, q.proxyBlocked(service, fmt.Sprint(ptr.Deref(ref.Port, 0)), cmp.Or(r.protocol, corev1.ProtocolTCP))...)
			}
		}
	}
	return causes
}

// route is what all kinds of routes have in common.
type route struct {
	parents  []gw.ParentReference
	backends []gw.BackendRef
	status   gw.RouteStatus
	protocol corev1.Protocol // of the backends; empty for TCP
}

// routeOf returns the zero value for an object that is no route.
func routeOf(o object) (r route) {
	switch o := o.(type) {
	case *gw.HTTPRoute:
		r.parents, r.status = o.Spec.ParentRefs, o.Status.RouteStatus
		for _, rule := range o.Spec.Rules {
			for _, ref := range rule.BackendRefs {
				r.backends = append(r.backends, ref.BackendRef)
			}
		}
	case *gw.GRPCRoute:
		r.parents, r.status = o.Spec.ParentRefs, o.Status.RouteStatus
		for _, rule := range o.Spec.Rules {
			for _, ref := range rule.BackendRefs {
				r.backends = append(r.backends, ref.BackendRef)
			}
		}
	case *gw.TLSRoute:
		r.parents, r.status = o.Spec.ParentRefs, o.Status.RouteStatus
		for _, rule := range o.Spec.Rules {
			r.backends = append(r.backends, rule.BackendRefs...)
		}
	case *gw.TCPRoute:
		r.parents, r.status = o.Spec.ParentRefs, o.Status.RouteStatus
		for _, rule := range o.Spec.Rules {
			r.backends = append(r.backends, rule.BackendRefs...)
		}
	case *gw.UDPRoute:
		r.parents, r.status, r.protocol = o.Spec.ParentRefs, o.Status.RouteStatus, corev1.ProtocolUDP
		for _, rule := range o.Spec.Rules {
			r.backends = append(r.backends, rule.BackendRefs...)
		}
	}
	return r
}

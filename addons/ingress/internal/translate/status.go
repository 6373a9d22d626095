package translate

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"
)

// Status returns the status that the current version of the object should have, or nil if it has it
// or the report is for another version of its spec. Entries of other controllers are kept.
func (r *Report) Status(current metav1.Object, now metav1.Time) any {
	if current.GetUID() != r.Object.GetUID() || current.GetGeneration() != r.Object.GetGeneration() {
		return nil
	}
	m := merger{current.GetGeneration(), now}
	switch o := current.(type) {
	case *networkingv1.Ingress:
		return r.ingressStatus(o.Status)
	case *gw.GatewayClass:
		status := r.status.(gw.GatewayClassStatus)
		status.Conditions = m.merge(o.Status.Conditions, status.Conditions)
		return ifChanged(o.Status, status)
	case *gw.Gateway:
		status := r.status.(gw.GatewayStatus)
		status.Conditions, status.Listeners = m.merge(o.Status.Conditions, status.Conditions), mergeListeners(m, o.Status.Listeners, status.Listeners)
		if o.Status.AttachedListenerSets == nil && *status.AttachedListenerSets == 0 && o.Spec.AllowedListeners == nil {
			status.AttachedListenerSets = nil // CRDs before v1.5 do not have the field
		}
		return ifChanged(o.Status, status)
	case *gw.ListenerSet:
		status := r.status.(gw.ListenerSetStatus)
		status.Conditions, status.Listeners = m.merge(o.Status.Conditions, status.Conditions), mergeListeners(m, o.Status.Listeners, status.Listeners)
		return ifChanged(o.Status, status)
	case *gw.BackendTLSPolicy:
		return r.policyStatus(m, o.Status)
	case *gw.HTTPRoute:
		return r.routeStatus(m, o.Status.RouteStatus)
	case *gw.GRPCRoute:
		return r.routeStatus(m, o.Status.RouteStatus)
	case *gw.TLSRoute:
		return r.routeStatus(m, o.Status.RouteStatus)
	case *gw.TCPRoute:
		return r.routeStatus(m, o.Status.RouteStatus)
	case *gw.UDPRoute:
		return r.routeStatus(m, o.Status.RouteStatus)
	}
	panic(fmt.Sprintf("no status is defined for %T", current))
}

func ifChanged[T any](old, new T) any {
	if equality.Semantic.DeepEqual(old, new) {
		return nil
	}
	return new
}

func isIP(address string) bool {
	_, err := netip.ParseAddr(address)
	return err == nil
}

func (r *Report) ingressStatus(old networkingv1.IngressStatus) any {
	var status networkingv1.IngressStatus
	for _, a := range r.addresses {
		entry := networkingv1.IngressLoadBalancerIngress{Hostname: a}
		if isIP(a) {
			entry = networkingv1.IngressLoadBalancerIngress{IP: a}
		}
		status.LoadBalancer.Ingress = append(status.LoadBalancer.Ingress, entry)
	}
	switch {
	case !r.foreign:
		return ifChanged(old, status)
	case len(r.addresses) > 0 && ifChanged(old, status) == nil: // it has moved to another class
		return networkingv1.IngressStatus{}
	}
	return nil
}

type merger struct {
	generation int64
	now        metav1.Time
}

var ownConditions = []string{"Accepted", "Programmed", "ResolvedRefs", "Conflicted", "PartiallyInvalid", string(gw.GatewayConditionInsecureFrontendValidationMode)}

// merge replaces this controller's conditions, and keeps the time of those whose status stays.
func (m merger) merge(old, own []metav1.Condition) []metav1.Condition {
	merged := slices.DeleteFunc(slices.Clone(old), func(c metav1.Condition) bool {
		return slices.Contains(ownConditions, c.Type) && meta.FindStatusCondition(own, c.Type) == nil
	})
	for _, c := range own {
		c.ObservedGeneration, c.LastTransitionTime, c.Message = m.generation, m.now, fmt.Sprintf("%.4096s", c.Message)
		meta.SetStatusCondition(&merged, c)
	}
	return merged
}

func mergeListeners[L gw.ListenerStatus | gw.ListenerEntryStatus](m merger, old, own []L) (merged []L) {
	for _, entry := range own {
		l := gw.ListenerStatus(entry)
		var before []metav1.Condition
		if i := slices.IndexFunc(old, func(o L) bool { return gw.ListenerStatus(o).Name == l.Name }); i >= 0 {
			before = gw.ListenerStatus(old[i]).Conditions
		}
		l.Conditions = m.merge(before, l.Conditions)
		merged = append(merged, L(l))
	}
	return merged
}

// mergeParents replaces this controller's entries in place, so that two controllers do not reorder
// the list forever.
func (m merger) mergeParents(old, own []gw.RouteParentStatus) []gw.RouteParentStatus {
	merged := []gw.RouteParentStatus{}
	for _, entry := range old {
		if entry.ControllerName != Controller {
			merged = append(merged, entry)
		} else if i := slices.IndexFunc(own, func(o gw.RouteParentStatus) bool { return ifChanged(o.ParentRef, entry.ParentRef) == nil }); i >= 0 {
			entry.Conditions = m.merge(entry.Conditions, own[i].Conditions)
			merged, own = append(merged, entry), slices.Delete(own, i, i+1)
		}
	}
	for _, entry := range own {
		entry.Conditions = m.merge(nil, entry.Conditions)
		merged = append(merged, entry)
	}
	return merged
}

func (r *Report) routeStatus(m merger, old gw.RouteStatus) any {
	var own []gw.RouteParentStatus
	for _, v := range r.verdicts {
		rejected, partial := v.rejected, r.route.invalid
		if r.route.invalidRules == r.route.rules {
			rejected, partial = cmp.Or(rejected, partial), problem{}
		}
		if !v.served {
			rejected.note(v.conflict)
		}
		own = append(own, gw.RouteParentStatus{ParentRef: *v.ref, ControllerName: Controller, Conditions: conditions(
			holds("Accepted", rejected), holds("ResolvedRefs", r.route.unresolved), flags("PartiallyInvalid", partial), flags("Conflicted", v.conflict),
		)})
	}
	return ifChanged(old, gw.RouteStatus{Parents: m.mergeParents(old.Parents, own)})
}

func (r *Report) policyStatus(m merger, old gw.PolicyStatus) any {
	asParents := func(s gw.PolicyStatus) (list []gw.RouteParentStatus) {
		for _, a := range s.Ancestors {
			list = append(list, gw.RouteParentStatus{ParentRef: a.AncestorRef, ControllerName: a.ControllerName, Conditions: a.Conditions})
		}
		return list
	}
	status := gw.PolicyStatus{Ancestors: []gw.PolicyAncestorStatus{}}
	for _, p := range m.mergeParents(asParents(old), asParents(r.status.(gw.PolicyStatus))) {
		status.Ancestors = append(status.Ancestors, gw.PolicyAncestorStatus{AncestorRef: p.ParentRef, ControllerName: p.ControllerName, Conditions: p.Conditions})
	}
	return ifChanged(old, status)
}

package translate

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/features"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
)

// Report is what the owner of an object should be told. While nothing changes for an Ingress or
// route, translations return the same pointer.
type Report struct {
	Key    Key
	Object metav1.Object // as it was translated

	warnings  []problem
	status    any      // of a class, Gateway, ListenerSet or policy
	addresses []string // of an Ingress
	foreign   bool     // the Ingress is another controller's
	served    bool     // the Ingress has at least one of its names
	route     *route
	verdicts  []verdict
}

// Warnings yields the reason and message of each warning.
func (r *Report) Warnings(yield func(reason, message string) bool) {
	for _, w := range r.warnings {
		if !yield(w.reason, w.message) {
			return
		}
	}
}

func (r *Report) warn(w problem) {
	if w.exists() && !slices.Contains(r.warnings, w) {
		r.warnings = append(r.warnings, w)
	}
}

// supportedFeatures is sorted, as the API asks.
var supportedFeatures = slices.Sorted(slices.Values([]features.FeatureName{
	features.SupportGateway, features.SupportReferenceGrant, features.SupportListenerSet,
	features.SupportGatewayPort8080, features.SupportGatewayStaticAddresses, features.SupportGatewayAddressEmpty,
	features.SupportGatewayHTTPListenerIsolation, features.SupportGatewayHTTPSListenerDetectMisdirectedRequests,
	features.SupportGatewayBackendClientCertificate, features.SupportGatewayFrontendClientCertificateValidation,
	features.SupportGatewayFrontendClientCertificateValidationInsecureFallback,
	features.SupportBackendTLSPolicy, features.SupportBackendTLSPolicySANValidation,
	features.SupportHTTPRoute, features.SupportHTTPRouteDestinationPortMatching, features.SupportHTTPRouteParentRefPort,
	features.SupportHTTPRouteQueryParamMatching, features.SupportHTTPRouteMethodMatching, features.SupportHTTPRouteNamedRouteRule,
	features.SupportHTTPRouteBackendRequestHeaderModification, features.SupportHTTPRouteResponseHeaderModification,
	features.SupportHTTPRoutePortRedirect, features.SupportHTTPRouteSchemeRedirect, features.SupportHTTPRoutePathRedirect,
	features.SupportHTTPRoute303RedirectStatusCode, features.SupportHTTPRoute307RedirectStatusCode, features.SupportHTTPRoute308RedirectStatusCode,
	features.SupportHTTPRouteHostRewrite, features.SupportHTTPRoutePathRewrite, features.SupportHTTPRouteCORS,
	features.SupportHTTPRouteRequestMirror, features.SupportHTTPRouteRequestMultipleMirrors, features.SupportHTTPRouteRequestPercentageMirror,
	features.SupportHTTPRouteRequestTimeout, features.SupportHTTPRouteBackendTimeout,
	features.SupportHTTPRouteBackendProtocolH2C, features.SupportHTTPRouteBackendProtocolWebSocket,
	features.SupportGRPCRoute, features.SupportGRPCRouteNamedRouteRule,
	features.SupportTLSRoute, features.SupportTLSRouteModeTerminate, features.SupportTLSRouteModeMixed,
	features.SupportTCPRoute, features.SupportUDPRoute,
}))

// holds returns a condition that is true unless there is a problem.
func holds(kind string, p problem) metav1.Condition {
	if p.exists() {
		return metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: p.reason, Message: p.message}
	}
	return metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: kind}
}

// flags returns a condition that exists only while there is a problem.
func flags(kind string, p problem) metav1.Condition {
	if !p.exists() {
		return metav1.Condition{}
	}
	return metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: p.reason, Message: p.message}
}

func conditions(list ...metav1.Condition) []metav1.Condition {
	return slices.DeleteFunc(list, func(c metav1.Condition) bool { return c.Type == "" })
}

func (r *run) addReport(key Key, o metav1.Object, status any, warnings []problem) {
	r.result.Reports = append(r.result.Reports, &Report{Key: key, Object: o, status: status, warnings: warnings})
}

func (r *run) reportClass(class *gw.GatewayClass) {
	status := gw.GatewayClassStatus{Conditions: conditions(holds("Accepted", classProblem(class)))}
	for _, name := range supportedFeatures {
		status.SupportedFeatures = append(status.SupportedFeatures, gw.SupportedFeature{Name: gw.FeatureName(name)})
	}
	r.addReport(keyOf(GatewayClass, class), class, status, nil)
}

func (r *run) report() {
	for _, g := range r.gateways {
		r.reportGateway(g)
	}
	r.reportPolicies()
	addresses, pending := r.addresses(r.shared, &table.Port{Protocol: table.HTTP, Number: 80})
	refused := r.sharedRefused()
	r.result.Reports = slices.Grow(r.result.Reports, len(r.sorted))
	for _, u := range r.sorted {
		d := &u.draft
		if u.route == nil {
			if d.foreign = u.sites == nil; d.foreign || d.served {
				d.addresses = addresses
			}
			if d.served && refused && pending != "" {
				d.warn(problemf(gw.GatewayReasonAddressNotAssigned, "%s", pending))
			}
		}
		if old := u.report; old == nil || !slices.Equal(old.warnings, d.warnings) || !slices.Equal(old.verdicts, d.verdicts) || !slices.Equal(old.addresses, d.addresses) {
			d.Key, d.Object, d.route = u.key, u.object, u.route
			u.report = new(*d)
		}
		r.result.Reports = append(r.result.Reports, u.report)
	}
}

// sharedRefused reports whether the load balancer has refused the shared Service for more than a lack
// of ready pods, which is normal at the start.
func (r *run) sharedRefused() bool {
	s, ok := r.objects.Get(Key{Service, r.namespace, App}).(*corev1.Service)
	if !ok {
		return false
	}
	c := meta.FindStatusCondition(s.Status.Conditions, addresspool.ReadyCondition)
	return c != nil && c.Status == metav1.ConditionFalse && c.Reason != "NoNodes"
}

func (r *run) reportGateway(g *gateway) {
	addresses, pending := r.gatewayAddresses(g)
	status := gw.GatewayStatus{AttachedListenerSets: new(int32(0))}
	for _, a := range addresses[:min(len(addresses), 16)] {
		kind := gw.HostnameAddressType
		if isIP(a) {
			kind = gw.IPAddressType
		}
		status.Addresses = append(status.Addresses, gw.GatewayStatusAddress{Type: &kind, Value: a})
	}
	for _, l := range g.listeners {
		status.Listeners = append(status.Listeners, r.listenerStatus(l))
	}
	// One valid listener is enough, and the reason then tells of the others.
	invalid, none := invalidListeners(g.listeners, func(l *listener) problem { return l.rejected })
	accepted := holds("Accepted", cmp.Or(g.rejected, invalid))
	if !g.rejected.exists() && !none {
		accepted.Status = metav1.ConditionTrue
	} else {
		pending = problemf(gw.GatewayReasonInvalid, "%s", accepted.Message)
	}
	var insecure problem
	if slices.ContainsFunc(g.all, func(l *listener) bool { return l.Termination != nil && l.Termination.ClientOptional }) {
		insecure = problemf(gw.GatewayReasonConfigurationChanged, "clients without a valid certificate are admitted")
	}
	unresolved, _ := invalidListeners(g.listeners, func(l *listener) problem { return l.unresolved })
	if unresolved.exists() {
		unresolved.reason = string(gw.GatewayReasonListenersNotResolved)
	}
	status.Conditions = conditions(accepted, holds("Programmed", pending), holds("ResolvedRefs", cmp.Or(g.unresolved, unresolved)),
		flags(string(gw.GatewayConditionInsecureFrontendValidationMode), insecure))
	for _, set := range g.sets {
		if r.reportListenerSet(set, pending) {
			*status.AttachedListenerSets++
		}
	}
	r.addReport(g.key, g.object, status, g.warnings)
}

// invalidListeners sums up the problems of listeners, and reports whether each has one.
func invalidListeners(list []*listener, of func(*listener) problem) (summary problem, all bool) {
	var messages []string
	for _, l := range list {
		if p := of(l); p.exists() {
			messages = append(messages, "listener "+string(l.spec.Name)+": "+p.message)
		}
	}
	if len(messages) == 0 {
		return problem{}, false
	}
	return problemf(gw.GatewayReasonListenersNotValid, "%s", strings.Join(messages, "; ")), len(messages) == len(list)
}

// gatewayAddresses returns the addresses that all reachable ports of a Gateway have.
func (r *run) gatewayAddresses(g *gateway) (common []string, pending problem) {
	why, first := "the ports have no address in common: give the class the annotation "+ownAddressAnnotation, true
	for _, l := range g.all {
		if l.port == nil {
			continue
		}
		switch list, missing := r.addresses(g.frontend, l.port); {
		case missing != "":
			why = missing
		case first:
			common, first = list, false
		default:
			common = slices.DeleteFunc(common, func(a string) bool { return !slices.Contains(list, a) })
		}
	}
	for _, a := range g.requested {
		if !slices.Contains(common, a) {
			pending.note(problemf(gw.GatewayReasonAddressNotUsable, "address %s is not assigned: it must be a free one of the pool", a))
		}
	}
	if len(common) == 0 {
		pending.note(problemf(gw.GatewayReasonAddressNotAssigned, "%s", why))
	}
	return common, cmp.Or(g.unusable, pending)
}

func (r *run) reportListenerSet(set *parent, pending problem) (accepted bool) {
	var status gw.ListenerSetStatus
	for _, l := range set.listeners {
		status.Listeners = append(status.Listeners, gw.ListenerEntryStatus(r.listenerStatus(l)))
	}
	rejected := set.rejected
	if invalid, all := invalidListeners(set.listeners, (*listener).failure); all {
		rejected = invalid
	}
	status.Conditions = conditions(holds("Accepted", rejected), holds("Programmed", cmp.Or(rejected, pending)))
	r.addReport(set.key, set.object, status, nil)
	return !rejected.exists()
}

func (r *run) listenerStatus(l *listener) gw.ListenerStatus {
	status := gw.ListenerStatus{Name: l.spec.Name, AttachedRoutes: l.attached, SupportedKinds: []gw.RouteGroupKind{}}
	for _, kind := range l.kinds {
		status.SupportedKinds = append(status.SupportedKinds, gw.RouteGroupKind{Group: new(gw.Group(gw.GroupName)), Kind: gw.Kind(kind)})
	}
	rejected, unprogrammed := l.rejected, l.conflict
	if l.broken.reason == string(gw.ListenerReasonNoValidCACertificate) {
		rejected.note(l.broken)
	}
	if failure := l.failure(); failure.exists() {
		unprogrammed.note(problemf(gw.ListenerReasonInvalid, "%s", failure.message))
	} else if _, pending := r.addresses(l.parent.gateway.frontend, l.port); pending != "" {
		unprogrammed = problemf(gw.ListenerReasonPending, "%s", pending)
	}
	status.Conditions = conditions(holds("Accepted", rejected), holds("Programmed", unprogrammed), holds("ResolvedRefs", l.unresolved), flags("Conflicted", l.conflict))
	return status
}

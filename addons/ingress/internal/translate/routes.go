package translate

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// route is a compiled Gateway API route of any kind.
type route struct {
	parents []gw.ParentReference
	names   []string // the empty name if the route has no host names
	matches []*table.Match
	stream  *table.Rule

	rules, invalidRules int
	invalid, unresolved problem
	policies            []Key
}

func (c *compiler) newRoute(spec gw.CommonRouteSpec, hostnames []gw.Hostname) *route {
	r := &route{parents: spec.ParentRefs}
	for _, h := range hostnames {
		r.names = append(r.names, table.Name(string(h)))
	}
	if len(r.names) == 0 {
		r.names = []string{""}
	}
	if spec.UseDefaultGateways == gw.GatewayDefaultScopeAll {
		c.warn("UnsupportedValue", "spec.useDefaultGateways is not supported: name the Gateway in spec.parentRefs")
	}
	return r
}

func (c *compiler) newRule() *table.Rule {
	return &table.Rule{Origin: table.Origin{Kind: string(c.from.Kind), Namespace: c.from.Namespace, Name: c.from.Name}}
}

// finishRule counts a rule. One with an error keeps its valid matches, and answers them with 500.
func (c *compiler) finishRule(r *route, rule *table.Rule, err error) {
	if err != nil {
		rule.Status = http.StatusInternalServerError
		r.invalid.note(problemf(gw.RouteReasonUnsupportedValue, "Dropped Rule %d: %v", r.rules, err))
		r.invalidRules++
	}
	r.rules++
	r.unresolved, r.policies = c.unresolved, c.policyKeys
}

func (c *compiler) httpRoute(o *gw.HTTPRoute) *route {
	r := c.newRoute(o.Spec.CommonRouteSpec, o.Spec.Hostnames)
	for _, spec := range o.Spec.Rules {
		rule, err := c.httpRule(spec)
		if len(spec.Matches) == 0 {
			spec.Matches = []gw.HTTPRouteMatch{{}}
		}
		for _, m := range spec.Matches {
			match, matchErr := c.httpMatch(m)
			if matchErr != nil {
				err = cmp.Or(err, matchErr)
				continue
			}
			if replacesPrefix(rule) && (match.Exact || match.Pattern != nil) {
				err = cmp.Or(err, errors.New("ReplacePrefixMatch needs a match of type PathPrefix"))
			}
			match.Rule = rule
			r.matches = append(r.matches, match)
		}
		c.finishRule(r, rule, err)
	}
	return r
}

// httpRule returns a rule even with an error.
func (c *compiler) httpRule(spec gw.HTTPRouteRule) (rule *table.Rule, err error) {
	rule = c.newRule()
	rule.Filters, err = c.filters(spec.Filters)
	for _, ref := range spec.BackendRefs {
		b := c.backend(ref.BackendRef)
		filters, filterErr := c.filters(ref.Filters)
		b.Filters, err = filters, cmp.Or(err, filterErr)
		rule.Backends = append(rule.Backends, b)
	}
	if t := spec.Timeouts; t != nil {
		request, requestErr := time.ParseDuration(text(t.Request, "0"))
		backend, backendErr := time.ParseDuration(text(t.BackendRequest, "0"))
		err = cmp.Or(err, requestErr, backendErr)
		if request > 0 && backend > request {
			err = cmp.Or(err, errors.New("timeouts.backendRequest is longer than timeouts.request"))
		}
		// A request is sent to one backend only, so the shorter timeout is the one that counts.
		if rule.Timeout = request; backend > 0 {
			rule.Timeout = backend
		}
	}
	switch {
	case spec.Retry != nil:
		err = cmp.Or(err, errors.New("retry is not supported"))
	case spec.SessionPersistence != nil:
		err = cmp.Or(err, errors.New("sessionPersistence is not supported"))
	}
	return rule, err
}

func (c *compiler) httpMatch(spec gw.HTTPRouteMatch) (m *table.Match, err error) {
	kind, path := gw.PathMatchPathPrefix, "/"
	if spec.Path != nil {
		kind, path = gw.PathMatchType(text(spec.Path.Type, string(kind))), text(spec.Path.Value, path)
	}
	switch {
	case kind == gw.PathMatchRegularExpression:
		m = &table.Match{Path: path, Rank: len(path)}
		m.Pattern, err = c.pattern("^", path, "$")
	case kind != gw.PathMatchExact && kind != gw.PathMatchPathPrefix:
		err = fmt.Errorf("path match type %q is not supported", kind)
	case !strings.HasPrefix(path, "/"):
		err = fmt.Errorf("path %q does not start with a slash", path)
	case slices.ContainsFunc([]string{"//", "/./", "/../"}, func(s string) bool { return strings.Contains(strings.TrimSuffix(path, "/")+"/", s) }):
		err = fmt.Errorf("path %q has an empty or dot segment", path)
	default:
		m = pathMatch(path, kind == gw.PathMatchExact)
	}
	if err != nil {
		return nil, err
	}
	m.Method = text(spec.Method, "")
	for _, h := range spec.Headers {
		if m.Headers, err = c.addValue(m.Headers, http.CanonicalHeaderKey(string(h.Name)), text(h.Type, "Exact"), h.Value); err != nil {
			return nil, err
		}
	}
	for _, q := range spec.QueryParams {
		if m.Query, err = c.addValue(m.Query, string(q.Name), text(q.Type, "Exact"), q.Value); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func pathMatch(path string, exact bool) *table.Match {
	path = table.Normalize(path)
	if exact {
		return &table.Match{Path: path, Exact: true, Rank: table.ExactRank}
	}
	path = strings.TrimSuffix(path, "/")
	return &table.Match{Path: path, Rank: len(path)}
}

// addValue adds a condition. Of several for one name, only the first counts.
func (c *compiler) addValue(list []table.Value, name, kind, value string) (_ []table.Value, err error) {
	if slices.ContainsFunc(list, func(v table.Value) bool { return v.Name == name }) {
		return list, nil
	}
	v := table.Value{Name: name, Value: value}
	switch kind {
	case "Exact":
	case "RegularExpression":
		v.Pattern, err = c.pattern("^", value, "$")
	default:
		err = fmt.Errorf("match type %q is not supported", kind)
	}
	return append(list, v), err
}

func (c *compiler) grpcRoute(o *gw.GRPCRoute) *route {
	r := c.newRoute(o.Spec.CommonRouteSpec, o.Spec.Hostnames)
	for _, spec := range o.Spec.Rules {
		asHTTP := gw.HTTPRouteRule{Filters: httpFilters(spec.Filters), SessionPersistence: spec.SessionPersistence}
		for _, ref := range spec.BackendRefs {
			asHTTP.BackendRefs = append(asHTTP.BackendRefs, gw.HTTPBackendRef{BackendRef: ref.BackendRef, Filters: httpFilters(ref.Filters)})
		}
		rule, err := c.httpRule(asHTTP)
		if len(spec.Matches) == 0 {
			spec.Matches = []gw.GRPCRouteMatch{{}}
		}
		for _, m := range spec.Matches {
			match, matchErr := c.grpcMatch(m)
			if err = cmp.Or(err, matchErr); matchErr == nil {
				match.Rule = rule
				r.matches = append(r.matches, match)
			}
		}
		c.finishRule(r, rule, err)
	}
	return r
}

func httpFilters(filters []gw.GRPCRouteFilter) (list []gw.HTTPRouteFilter) {
	for _, f := range filters {
		list = append(list, gw.HTTPRouteFilter{
			Type: gw.HTTPRouteFilterType(f.Type), RequestHeaderModifier: f.RequestHeaderModifier,
			ResponseHeaderModifier: f.ResponseHeaderModifier, RequestMirror: f.RequestMirror,
		})
	}
	return list
}

// grpcMatch expresses a match by the path of a gRPC call, /service/method.
func (c *compiler) grpcMatch(spec gw.GRPCRouteMatch) (*table.Match, error) {
	var asHTTP gw.HTTPRouteMatch
	for _, h := range spec.Headers {
		asHTTP.Headers = append(asHTTP.Headers, gw.HTTPHeaderMatch{Type: (*gw.HeaderMatchType)(h.Type), Name: gw.HTTPHeaderName(h.Name), Value: h.Value})
	}
	if spec.Method == nil {
		return c.httpMatch(asHTTP)
	}
	const anyName = "[^/]+"
	service, method := text(spec.Method.Service, ""), text(spec.Method.Method, "")
	kind, path := gw.PathMatchRegularExpression, "/"+anyName+"/"+regexp.QuoteMeta(method)
	switch {
	case text(spec.Method.Type, "Exact") != "Exact":
		path = "/(?:" + cmp.Or(service, anyName) + ")/(?:" + cmp.Or(method, anyName) + ")"
	case method == "":
		kind, path = gw.PathMatchPathPrefix, "/"+service
	case service != "":
		kind, path = gw.PathMatchExact, "/"+service+"/"+method
	}
	asHTTP.Path = &gw.HTTPPathMatch{Type: &kind, Value: &path}
	m, err := c.httpMatch(asHTTP)
	if err == nil && service == "" {
		m.Rank = min(len(method), 1) // a match by service comes first
	}
	return m, err
}

func (c *compiler) streamRoute(object metav1.Object) *route {
	var r *route
	var refs []gw.BackendRef
	switch o := object.(type) {
	case *gw.TLSRoute:
		r = c.newRoute(o.Spec.CommonRouteSpec, o.Spec.Hostnames)
		for _, rule := range o.Spec.Rules {
			refs = append(refs, rule.BackendRefs...)
		}
	case *gw.TCPRoute:
		r = c.newRoute(o.Spec.CommonRouteSpec, nil)
		for _, rule := range o.Spec.Rules {
			refs = append(refs, rule.BackendRefs...)
		}
	case *gw.UDPRoute:
		r = c.newRoute(o.Spec.CommonRouteSpec, nil)
		for _, rule := range o.Spec.Rules {
			refs = append(refs, rule.BackendRefs...)
		}
	}
	r.stream = c.newRule()
	for _, ref := range refs {
		r.stream.Backends = append(r.stream.Backends, c.backend(ref))
	}
	c.finishRule(r, r.stream, nil)
	return r
}

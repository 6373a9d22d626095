package translate

import (
	"cmp"
	"slices"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// assemble fills the ports with the listeners and placements whose claims were admitted.
func (r *run) assemble() {
	for _, g := range r.gateways {
		for _, l := range g.all {
			r.placeListener(l)
		}
	}
	for i := range r.placements {
		if p := &r.placements[i]; p.site == nil {
			r.placeRoute(p)
		} else if !p.site.certificateOnly {
			r.placeSite(p)
		}
	}
	for i := range r.placements {
		if p := &r.placements[i]; p.site != nil && p.site.certificateOnly {
			r.placeCertificate(p)
		}
	}
	if len(r.ingresses) > 0 { // an unknown host gets 404, as on port 80
		port := r.shared.open(table.TLS, 443)
		port.Fallback = cmp.Or(port.Fallback, table.SelfSigned)
	}
	for _, f := range r.frontends {
		for _, port := range f.ports {
			for _, h := range port.Hosts {
				r.order(h)
			}
		}
	}
}

// host returns the entry of an admitted claim, and offers it TLS settings. The owner's come first.
func (r *run) host(port *table.Port, c *claim, l *table.Listener, t *table.Termination) *table.Host {
	h := port.Hosts[c.name]
	if h == nil {
		holder := r.holders[c.place]
		h = &table.Host{Owner: holder.by.GetNamespace(), Listener: l, Exclusive: !holder.delegated}
		port.Hosts[c.name] = h
	}
	old := h.Termination
	if t != nil && (old == nil || old.Listener == "" && c.by.GetNamespace() == h.Owner && (old.Namespace != h.Owner || lacksCertificate(old))) {
		h.Termination = t
	}
	return h
}

func lacksCertificate(t *table.Termination) bool {
	return t.Mode == table.HTTPS && len(t.Certificates) == 0
}

func (r *run) placeListener(l *listener) {
	switch {
	case l.port == nil:
	case l.claim.lost.exists():
		l.conflicted(l.claim.lost)
	case l.claim.name != "":
		r.host(l.port, &l.claim, &l.Listener, l.Termination)
		r.orderForListener(l)
	default:
		l.port.Fallback = cmp.Or(l.port.Fallback, l.Termination)
		r.orderForListener(l)
	}
}

func (r *run) placeRoute(p *placement) {
	l, v := p.listener, &p.unit.draft.verdicts[p.verdict]
	if lost := cmp.Or(p.claim.lost, l.conflict); lost.exists() {
		v.conflict.note(lost)
		return
	}
	if v.served = true; l.outranked(p.claim.name) {
		return
	}
	stream := p.unit.route.stream
	if l.protocol == table.TCP || l.protocol == table.UDP {
		setStream(&l.port.Stream, stream, &v.conflict)
		return
	}
	h := r.host(l.port, &p.claim, &l.Listener, l.Termination)
	switch {
	case l.broken.exists():
	case h.Termination != l.Termination && (stream != nil || h.Termination.Mode != table.HTTPS || l.Termination.ClientCA != nil):
		v.served = false
		v.conflict.note(problemf("HostnameConflict", "host %s has other TLS settings from %s", hostname(p.claim.name), cmp.Or(h.Termination.Listener, "an Ingress")))
	case stream != nil:
		setStream(&h.Stream, stream, &v.conflict)
	default:
		addRoutes(h, p.unit.route.matches, &l.Listener)
	}
}

func setStream(slot **table.Rule, rule *table.Rule, conflict *problem) {
	if *slot = cmp.Or(*slot, rule); *slot != rule {
		conflict.note(shadowedBy(*slot, "the connections"))
	}
}

func shadowedBy(older *table.Rule, what string) problem {
	return problemf("RuleConflict", "the older %s %s/%s gets %s", older.Origin.Kind, older.Origin.Namespace, older.Origin.Name, what)
}

func addRoutes(h *table.Host, matches []*table.Match, l *table.Listener) {
	for _, m := range matches {
		h.Routes = append(h.Routes, table.Route{Match: m, Listener: l})
	}
}

func (r *run) placeSite(p *placement) {
	if p.claim.lost.exists() {
		p.unit.draft.warn(p.claim.lost)
		return
	}
	p.unit.draft.served = true
	l := r.ingresses[p.unit.key.Namespace]
	addRoutes(r.host(r.shared.open(table.HTTP, 80), &p.claim, l, nil), p.site.matches, l)
	secure := r.host(r.shared.open(table.TLS, 443), &p.claim, l, p.site.termination)
	switch t := secure.Termination; {
	case p.site.stream != nil && t == p.site.termination:
		secure.Stream = p.site.stream
	case p.site.stream != nil || t != nil && t.Mode != table.HTTPS:
		p.unit.draft.warn(problemf("HostnameConflict", "host %s is not served on port 443, where an older object has other TLS settings for it", hostname(p.claim.name)))
	default:
		addRoutes(secure, p.site.matches, l)
	}
	r.orderForSite(p)
}

// placeCertificate serves a certificate for a name that the namespace holds through another rule,
// which may be a wildcard.
func (r *run) placeCertificate(p *placement) {
	hosts, name, namespace := r.shared.open(table.TLS, 443).Hosts, p.site.name, p.unit.key.Namespace
	if wider := table.Wider(name); hosts[name] == nil && wider != "" && !isWildcard(name) {
		if w := hosts[wider]; w != nil && w.Owner == namespace && w.Listener == r.ingresses[namespace] && w.Stream == nil {
			hosts[name] = &table.Host{Owner: namespace, Listener: w.Listener}
		}
	}
	if h := hosts[name]; h != nil && h.Owner == namespace && h.Termination == nil {
		h.Termination = p.site.termination
	}
}

// order sorts the routes of a host, and tells the owner of one that an older one hides.
func (r *run) order(h *table.Host) {
	slices.SortStableFunc(h.Routes, func(a, b table.Route) int { return table.Compare(a.Match, b.Match) })
	// The search for duplicates is bounded, since thousands of matches can rank equal.
	const window = 32
	for i, route := range h.Routes {
		for j := i - 1; j >= max(i-window, 0) && table.Compare(h.Routes[j].Match, route.Match) == 0; j-- {
			if older := h.Routes[j]; older.Rule.Origin != route.Rule.Origin && table.Same(older.Match, route.Match) {
				r.noteShadowed(route, shadowedBy(older.Rule, "the requests for path "+cmp.Or(route.Path, "/")))
			}
		}
	}
}

func (r *run) noteShadowed(route table.Route, conflict problem) {
	origin := route.Rule.Origin
	u := r.units[Key{Kind(origin.Kind), origin.Namespace, origin.Name}]
	if u.route == nil {
		u.draft.warn(conflict)
	}
	for i := range u.draft.verdicts {
		if v := &u.draft.verdicts[i]; v.gateway == (Key{Gateway, route.Listener.Namespace, route.Listener.Gateway}) {
			v.conflict.note(conflict)
		}
	}
}

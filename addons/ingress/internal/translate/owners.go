package translate

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// The ConfigMap that records the owners, in the proxy's namespace, and its key.
const (
	OwnersName = "xebec-ingress-owners"
	OwnersKey  = "owners"
)

// shareAnnotation lists the namespaces that may also use an object's host names, or is "*".
const shareAnnotation = "xebec.io/share-hosts-with"

// Owners says who holds each host name and shared port. It is recorded in the cluster because age
// alone cannot tell who was first: an old object can be edited to name another's host.
type Owners map[place]string

// place is something that has one owner: a [table.Name] on an address, a port, or a Gateway's
// presence on the shared address.
type place struct{ scope, name string }

// The scopes other than a Gateway's own address, which is namespace/name.
const (
	sharedScope  = ""
	portScope    = "port"
	gatewayScope = "gateway"
)

// Encode returns the record as text: a line of owner, name and scope for each place. It stays within
// the size limit of a ConfigMap, and prefers the lines that the previous text had.
func (o Owners) Encode(previous string) string {
	const limit = 900 << 10
	known := decodeOwners(previous)
	var lines []string
	size := 0
	for _, recorded := range []bool{true, false} {
		for _, p := range slices.SortedFunc(maps.Keys(o), func(a, b place) int {
			return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.scope, b.scope))
		}) {
			line := strings.TrimSpace(o[p]+" "+hostname(p.name)+" "+p.scope) + "\n"
			if (known[p] == o[p]) == recorded && size+len(line) <= limit {
				lines, size = append(lines, line), size+len(line)
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func decodeOwners(text string) Owners {
	owners := Owners{}
	for line := range strings.Lines(text) {
		owner, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, scope, _ := strings.Cut(rest, " ")
		owners[place{scope, table.Name(name)}] = owner
	}
	return owners
}

// hostname reverses [table.Name].
func hostname(name string) string {
	if isWildcard(name) || name == "" {
		return "*" + name
	}
	return name
}

func isWildcard(name string) bool { return strings.HasPrefix(name, ".") }

func (r *run) readRecord() {
	if text := r.ownConfigMap(OwnersName)[OwnersKey]; text != r.recordText {
		r.recordText, r.record = text, decodeOwners(text)
	}
	r.result.Record, _ = r.get(Key{ConfigMap, r.namespace, OwnersName}).(*corev1.ConfigMap)
	r.result.Owners = make(Owners, len(r.record)+1)
}

// claim is a namespace's request for a name.
type claim struct {
	place
	by      metav1.Object // its namespace is the claimant
	created int64
	parent  *parent // nil for an Ingress
	// delegated marks a name that a listener gives. All routes that the listener allows may use it.
	delegated bool

	lost problem
	next *claim // another admitted claim of the holder
}

// permits reports whether the holder of a name lets a claim use it, or a name that overlaps it.
func (h *claim) permits(c *claim) bool {
	shares := func(o metav1.Object) bool {
		list := commaList(o.GetAnnotations()[shareAnnotation])
		return slices.Contains(list, "*") || slices.Contains(list, c.by.GetNamespace())
	}
	for ; h != nil; h = h.next {
		if h.by.GetNamespace() == c.by.GetNamespace() || shares(h.by) {
			return true
		}
		if h.parent != nil && c.parent != nil && h.parent.gateway == c.parent.gateway && (h.delegatesTo(c) || c.delegatesTo(h) || shares(h.parent.gateway.object)) {
			return true
		}
	}
	return false
}

// covers reports whether a wildcard serves a narrower name. That of an Ingress stands for one label.
func (h *claim) covers(name string) bool {
	for ; h != nil; h = h.next {
		if table.Covers(h.name, name) && (h.parent != nil || !isWildcard(name) && table.Wider(name) == h.name) {
			return true
		}
	}
	return false
}

// delegatesTo reports whether a listener's name is meant for another claim on the same Gateway: that
// of one of its routes or, for a Gateway's listener, that of a ListenerSet.
func (h *claim) delegatesTo(c *claim) bool {
	return h.delegated && (h.parent == c.parent || h.parent == h.parent.gateway.parent && table.Covers(h.name, c.name))
}

// guestSuffix marks, in the record, the owner of a name under another namespace's wildcard. It keeps
// the name against others, but only while the wildcard's holder permits it.
const guestSuffix = "(guest)"

func (r *run) isRecorded(c *claim) bool {
	return strings.TrimSuffix(r.record[c.place], guestSuffix) == c.by.GetNamespace()
}

// settleNames admits or refuses every claim: first those that the record confirms, then the others
// by age. A claim is refused if it overlaps a name of another namespace, as a wildcard and a host
// under it do. The empty name overlaps only itself.
func (r *run) settleNames() {
	var guests, waiting []*claim
	r.holders = make(map[place]*claim, len(r.placements))
	submit := func(c *claim) {
		if r.record[c.place] == c.by.GetNamespace() {
			r.admit(c, r.record[c.place])
		} else if r.isRecorded(c) {
			guests = append(guests, c)
		} else {
			waiting = append(waiting, c)
		}
	}
	for _, g := range r.gateways {
		for _, l := range g.all {
			if l.port != nil && l.claim.name != "" {
				submit(&l.claim)
			}
		}
	}
	for i := range r.placements {
		if p := &r.placements[i]; p.hasName() {
			submit(&p.claim)
		}
	}
	slices.SortStableFunc(waiting, func(a, b *claim) int { return cmp.Compare(a.created, b.created) })
	slices.SortStableFunc(guests, func(a, b *claim) int { return cmp.Compare(len(a.name), len(b.name)) })
	for _, c := range append(guests, waiting...) {
		if h := r.opponent(c); h == nil {
			r.admit(c, r.ownerOf(c))
		} else {
			c.lost = problemf("HostnameConflict", "host %s is not served, because namespace %s holds %s: use another name, or ask for the annotation %s there",
				hostname(c.name), h.by.GetNamespace(), hostname(h.name), shareAnnotation)
		}
	}
}

// ownerOf returns how an admitted claim is recorded.
func (r *run) ownerOf(c *claim) string {
	for name := table.Wider(c.name); name != ""; name = table.Wider(name) {
		if h := r.holders[place{c.scope, name}]; h != nil && h.covers(c.name) && h.by.GetNamespace() != c.by.GetNamespace() {
			return c.by.GetNamespace() + guestSuffix
		}
	}
	return c.by.GetNamespace()
}

func (r *run) admit(c *claim, owner string) {
	switch h := r.holders[c.place]; {
	case h == nil:
		r.holders[c.place], r.result.Owners[c.place] = c, owner
	case h.by.GetNamespace() == c.by.GetNamespace():
		c.next, h.next = h.next, c
	}
}

// opponent returns a holder that does not permit the claim, or nil.
func (r *run) opponent(c *claim) (found *claim) {
	if h := r.holders[c.place]; h != nil {
		if h.permits(c) {
			return nil
		}
		return h
	}
	for name := table.Wider(c.name); name != ""; name = table.Wider(name) {
		if h := r.holders[place{c.scope, name}]; h != nil && h.covers(c.name) && !h.permits(c) {
			return h
		}
	}
	if !isWildcard(c.name) {
		return nil
	}
	for p, h := range r.holders {
		if p.scope == c.scope && c.covers(p.name) && !h.permits(c) && (found == nil || p.name < found.name) {
			found = h
		}
	}
	return found
}

// settlePorts opens the port of each valid listener. On the shared address a port has one protocol,
// and one for TCP or UDP has one listener. 80 and 443 are kept for what Ingresses need.
func (r *run) settlePorts() {
	held := map[place]string{{portScope, "TCP/80"}: string(table.HTTP), {portScope, "TCP/443"}: string(table.TLS)}
	for _, recorded := range []bool{true, false} {
		for _, g := range r.gateways {
			for _, l := range g.all {
				if g.rejected.exists() || l.rejected.exists() || l.port != nil {
					continue
				}
				p, use := place{portScope, socketName(socketOf(l.protocol, l.spec.Port))}, string(l.protocol)
				if l.protocol == table.TCP || l.protocol == table.UDP {
					use += ":" + g.key.Namespace + "/" + g.key.Name
				}
				switch {
				case g.frontend != r.shared:
				case recorded && r.record[p] != use:
					continue
				case cmp.Or(held[p], use) != use:
					l.conflicted(problemf("ProtocolConflict", "port %s of the shared address is in use for %s: choose another port, or an address pool", p.name, held[p]))
					continue
				default:
					held[p], r.result.Owners[p] = use, use
				}
				l.port = g.frontend.open(l.protocol, l.spec.Port)
			}
		}
	}
}

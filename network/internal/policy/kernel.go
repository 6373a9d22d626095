//go:build linux && !client

package policy

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/nft"
)

const (
	tableName = "xebec-policy"
	family    = nftables.TableFamilyINet

	neighbourSolicitation, neighbourAdvertisement = 135, 136
)

// Kernel keeps [Rules] in nftables. They stay when the process ends. It is not safe for concurrent use.
//
//	chain forward  established: accept; from the bridge: jump egress; to the bridge: jump ingress
//	chain input    established: accept; from the bridge: jump egress
//	chain egress   source in @open: return; source in @pods and destination in @peers [port]: return; drop
//	chain ingress  the same, with source and destination swapped
//
// The forward hook comes after DNAT, so the rules see the pod behind a Service. What the node itself
// sends to its pods passes neither hook, so probes always work.
//
// IPVS takes a packet from the input hook, picks the pod, and sends it through the output hook, or on
// through the input hook if the endpoint is on the node. The proxy marks these packets, and they are
// judged in the chains ipvs-output and ipvs-input.
type Kernel struct {
	bridge  string
	watch   *nft.Table
	applied *Rules // nil if the table's content is not known
}

// Open changes nothing. bridge is the interface that all pods are attached to.
func Open(bridge string) (*Kernel, error) {
	watch, err := nft.Open(family, tableName)
	return &Kernel{bridge: bridge, watch: watch}, err
}

// Close leaves the rules in place.
func (k *Kernel) Close() error { return k.watch.Close() }

// Remove deletes the rules, if there are any.
func Remove() error { return nft.Remove(family, tableName) }

// Clear deletes the rules, which allows everything.
func (k *Kernel) Clear() error {
	if k.applied = nil; !k.watch.Exists() {
		return nil
	}
	return Remove()
}

// Intact reports whether the kernel has what the last Apply or Clear has left. If not, the next
// Apply writes everything again.
func (k *Kernel) Intact() bool {
	if k.applied == nil || k.watch.Intact() {
		return true
	}
	k.applied = nil
	return false
}

// Apply replaces the rules in one transaction. The table and its base chains are kept: while hooks
// are exchanged, a packet could pass the new one before the commit and the old one after it.
func (k *Kernel) Apply(rules Rules) error {
	intact := k.applied != nil && k.watch.Intact()
	if intact && reflect.DeepEqual(*k.applied, rules) {
		return nil
	}
	k.applied = nil
	t, err := nft.Begin(family, tableName)
	if err != nil {
		return err
	}
	w := writer{Transaction: t, sets: map[string]*nftables.Set{}, unused: map[string]*nftables.Set{}}
	if k.watch.Exists() {
		old, err := t.GetSets(t.Table)
		if err != nil {
			return fmt.Errorf("nftables: read the sets of %s: %w", tableName, err)
		}
		t.FlushTable(t.Table)
		for _, s := range old {
			if s.Table = t.Table; intact {
				w.unused[s.Name] = s
			} else if !s.Anonymous {
				t.DelSet(s)
			}
		}
	}
	w.write(k.bridge, rules)
	for _, s := range w.unused {
		t.DelSet(s)
	}
	if err := t.Commit(); err != nil {
		return err
	}
	k.applied = &rules
	k.watch.Written(t.Rules, t.Elements)
	return nil
}

type writer struct {
	*nft.Transaction
	sets   map[string]*nftables.Set // used by the new rules
	unused map[string]*nftables.Set // in the kernel, and not used by them so far
}

func (w writer) write(bridge string, rules Rules) {
	egress := w.AddChain(&nftables.Chain{Table: w.Table, Name: "egress"})
	ingress := w.AddChain(&nftables.Chain{Table: w.Table, Name: "ingress"})
	forward := w.Hook("forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter)
	input := w.Hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter)
	ipvsInput := w.Hook("ipvs-input", nftables.ChainTypeFilter, nftables.ChainHookInput, new(*nftables.ChainPriorityNATSource+10))
	ipvsOutput := w.Hook("ipvs-output", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter)
	accept, viaIPVS := nft.Verdict(expr.VerdictAccept), nft.IPVSMark.Match()
	for _, hook := range []*nftables.Chain{ipvsInput, ipvsOutput} {
		w.Rule(hook, viaIPVS, nft.Established(), accept)
	}
	for _, hook := range []*nftables.Chain{forward, input} {
		w.Rule(hook, nft.Established(), accept)
		w.Rule(hook, nft.Protocol(unix.IPPROTO_ICMPV6), nft.ICMPTypes(neighbourSolicitation, neighbourAdvertisement), accept)
	}
	families := []nft.Family{nft.IPv4, nft.IPv6}
	for _, f := range families {
		// No policy keeps a pod from reaching itself, which it may do through a Service.
		if own := filter(rules.Local, f.Has); len(own) > 0 {
			s := w.pairs(f, own)
			toItself := append(f.Match(),
				f.Source().Load(unix.NFT_REG32_00), f.Destination().Load(unix.NFT_REG32_00+f.Address.Bytes/4),
				&expr.Lookup{SourceRegister: unix.NFT_REG32_00, SetName: s.Name, SetID: s.ID},
			)
			w.Rule(forward, nft.From(bridge), toItself, accept)
			w.Rule(ipvsOutput, viaIPVS, toItself, accept)

			// The output hook does not know where a packet came in, so it goes by the source.
			fromPod := slices.Concat(viaIPVS, f.Match(), f.Source().In(w.addresses(f, own)))
			w.Rule(input, fromPod, accept)
			w.Rule(ipvsOutput, fromPod, nft.Jump(egress))
		}
		w.direction(egress, f, f.Source(), f.Destination(), rules.Egress)
		w.direction(ingress, f, f.Destination(), f.Source(), rules.Ingress)
	}
	w.Rule(egress, nft.Verdict(expr.VerdictDrop))
	w.Rule(ingress, nft.Verdict(expr.VerdictDrop))
	w.Rule(input, nft.From(bridge), nft.Jump(egress))
	w.Rule(forward, nft.From(bridge), nft.Jump(egress))
	w.Rule(forward, nft.To(bridge), nft.Jump(ingress))
	w.Rule(ipvsInput, viaIPVS, nft.From(bridge), nft.Jump(egress))
	w.Rule(ipvsOutput, viaIPVS, nft.To(bridge), nft.Jump(ingress))
}

func (w writer) direction(chain *nftables.Chain, f nft.Family, pod, peer nft.Field, d Direction) {
	allow := nft.Verdict(expr.VerdictReturn)
	if open := filter(d.Open, f.Has); len(open) > 0 {
		w.Rule(chain, f.Match(), pod.In(w.addresses(f, open)), allow)
	}
	for _, p := range d.Permits {
		pods, peers := filter(p.Pods, f.Has), filter(p.Peers, func(r Range) bool { return f.Has(r.First) })
		if len(pods) == 0 || len(peers) == 0 {
			continue
		}
		match := slices.Concat(f.Match(), pod.In(w.addresses(f, pods)), peer.In(w.ranges(f, peers)))
		if p.Ports == nil {
			w.Rule(chain, match, allow)
		}
		for _, ports := range p.Ports {
			w.Rule(chain, match, nft.Protocol(nft.Protocols[ports.Protocol]), nft.Ports(ports.First, ports.Last), allow)
		}
	}
}

func (w writer) addresses(f nft.Family, list []netip.Addr) *nftables.Set {
	var elements []nftables.SetElement
	for _, a := range list {
		elements = append(elements, nftables.SetElement{Key: a.AsSlice()})
	}
	return w.set("pods", &nftables.Set{KeyType: f.Address}, elements)
}

func (w writer) pairs(f nft.Family, list []netip.Addr) *nftables.Set {
	var elements []nftables.SetElement
	for _, a := range list {
		elements = append(elements, nftables.SetElement{Key: append(a.AsSlice(), a.AsSlice()...)})
	}
	return w.set("self", &nftables.Set{KeyType: nftables.MustConcatSetType(f.Address, f.Address)}, elements)
}

func (w writer) ranges(f nft.Family, list []Range) *nftables.Set {
	var elements []nftables.SetElement
	for _, r := range list {
		elements = append(elements, nftables.SetElement{Key: r.First.AsSlice()})
		if end := r.Last.Next(); end.IsValid() { // A range that reaches the last address has no end.
			elements = append(elements, nftables.SetElement{Key: end.AsSlice(), IntervalEnd: true})
		}
	}
	return w.set("peers", &nftables.Set{KeyType: f.Address, Interval: true}, elements)
}

// set names a set by its content. Rules with equal sets share one, and a set that has not changed is
// not written again.
func (w writer) set(kind string, s *nftables.Set, elements []nftables.SetElement) *nftables.Set {
	hash := sha256.New()
	for _, e := range elements {
		hash.Write(e.Key)
	}
	s.Name = fmt.Sprintf("%s%d-%.12x", kind, s.KeyType.Bytes, hash.Sum(nil))
	if w.sets[s.Name] == nil {
		if w.unused[s.Name] == nil {
			w.Set(s, elements)
		} else {
			w.Elements += len(elements)
		}
		w.sets[s.Name] = s
		delete(w.unused, s.Name)
	}
	return w.sets[s.Name]
}

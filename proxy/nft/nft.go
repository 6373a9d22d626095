// Package nft programs a rules.Table into the kernel, using nftables over netlink.
//
// There are only a few rules, and they rarely change. They look Services up in maps. A frontend has
// one element in the map "services", which selects a chain that picks one of N endpoints, and N
// elements in the map "endpoints". Changing a Service therefore writes only that Service's
// elements, regardless of how many Services exist. Each write is one atomic transaction.
//
//	map services  { 10.96.0.1 . tcp . 443 : goto pick-3 ; 0.0.0.0 . tcp . 30080 : goto pick-node-3 }
//	map endpoints { 10.96.0.1 . tcp . 443 . 0 : 10.213.0.11 . 6443 ; ... . 1 : ... ; ... . 2 : ... }
//	chain pick-3  { dnat to the element of endpoints for (daddr . protocol . dport . random mod 3) }
//
// Packets that are still addressed to the Service CIDR after DNAT have no endpoint and are
// rejected.
package nft

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/nftwatch"
	"github.com/xebec-io/xebec/proxy/rules"
)

const (
	tableName   = "xebec-proxy"
	affinityMap = "affinity"
)

// masqueradeMark is the packet mark bit that requests masquerading. Kubernetes uses the same bit.
const masqueradeMark = 0x4000

// maxTransaction is the netlink send buffer size in bytes, enough for about 100,000 Services.
const maxTransaction = 64 << 20

// Kernel is the nftables proxy backend for one network namespace. It is not safe for concurrent
// use.
type Kernel struct {
	conn         *nftables.Conn
	watch        *nftwatch.Table
	serviceRange netip.Prefix

	table      *nftables.Table
	services   *nftables.Set // frontend -> chain
	endpoints  *nftables.Set // frontend . index -> endpoint
	affinity   *nftables.Set // client . frontend -> endpoint, with a timeout
	masquerade *nftables.Set // frontends whose traffic is masqueraded
	hairpin    *nftables.Set // endpoint . endpoint, to match hairpin traffic
	chains     map[choice]bool
	ruleCount  int

	now rules.Table // last applied table; if nil, the next Apply does a full sync
}

// Open connects to the kernel in the current network namespace and changes nothing. The rules of an
// earlier process keep serving until the first Apply replaces them in one transaction.
func Open(serviceRange netip.Prefix) (*Kernel, error) {
	// A transaction is sent in one write, so it must fit in the socket's send buffer.
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error { return c.SetWriteBuffer(maxTransaction) }))
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	watch, err := nftwatch.Open(nftables.TableFamilyIPv4, tableName)
	if err != nil {
		return nil, errors.Join(err, conn.CloseLasting())
	}
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4}
	return &Kernel{conn: conn, watch: watch, serviceRange: serviceRange.Masked(), table: table}, nil
}

// Close closes the netlink connections. The rules stay in place, so that Services keep working
// while the proxy restarts.
func (k *Kernel) Close() error { return errors.Join(k.conn.CloseLasting(), k.watch.Close()) }

// Intact reports whether the rules are as the last Apply left them. If another program has flushed
// them, the next Apply does a full sync.
func (k *Kernel) Intact() bool {
	if k.now != nil && !k.watch.Intact() {
		k.now = nil
	}
	return k.now != nil
}

// Remove deletes the table, if there is one.
func (k *Kernel) Remove() error {
	k.now = nil
	k.conn.AddTable(k.table) // Deleting a missing table would fail the transaction.
	k.conn.DelTable(k.table)
	return k.conn.Flush()
}

// reset adds operations to the transaction that replace any existing table with an empty one.
func (k *Kernel) reset() {
	k.now, k.chains, k.ruleCount = rules.Table{}, map[choice]bool{}, 0
	k.conn.AddTable(k.table) // Deleting a missing table would fail the transaction.
	k.conn.DelTable(k.table)
	k.conn.AddTable(k.table)
	k.addSets()
	k.addBaseChains()
}

// Apply programs next into the kernel, writing only the difference from the previous table. If the
// transaction fails, none of it takes effect and the next call does a full sync. Apply can also
// fail after the rules are in place, while removing stale affinity and conntrack entries.
func (k *Kernel) Apply(next rules.Table) error {
	if !k.Intact() {
		clients := k.stickyClients(next)
		k.reset()
		for chunk := range slices.Chunk(clients, maxElements) {
			if err := k.conn.SetAddElements(k.affinity, chunk); err != nil {
				panic(err) // Only an anonymous set is rejected here: a programming error.
			}
		}
	}
	old := k.now
	var gone, come difference
	for f, target := range old {
		if wish, stays := next[f]; !stays || !equal(target, wish) {
			gone.add(f, target)
		}
	}
	for f, target := range next {
		if has, known := old[f]; !known || !equal(target, has) {
			come.add(f, target)
			k.needChain(f, target)
		}
	}
	gone.hairpin, come.hairpin = hairpins(old, next)
	k.stage(gone, k.conn.SetDeleteElements)
	k.stage(come, k.conn.SetAddElements)
	if err := k.conn.Flush(); err != nil {
		k.now = nil
		return fmt.Errorf("nftables: write rules: %w", err)
	}
	k.now = next
	k.watch.Written(k.ruleCount)
	return errors.Join(k.forgetClients(old, next), forgetFlows(old, next))
}

// difference holds the elements to add to or delete from each map.
type difference struct {
	services, endpoints, masquerade, hairpin []nftables.SetElement
}

// add records a frontend's elements. A frontend without endpoints has none, so its traffic is not
// translated and, within the Service CIDR, reaches the reject rule.
func (d *difference) add(f rules.Frontend, t rules.Target) {
	if len(t.Endpoints) == 0 {
		return
	}
	d.services = append(d.services, serviceElement(f, choiceOf(f, t)))
	d.endpoints = append(d.endpoints, endpointElements(f, t.Endpoints)...)
	if t.Masquerade {
		d.masquerade = append(d.masquerade, nftables.SetElement{Key: frontendKey(f)})
	}
}

// maxElements is the number of elements per netlink message, whose attributes are limited to 64
// KiB.
const maxElements = 400

// stage adds a difference to the transaction, batching its elements into few messages.
func (k *Kernel) stage(d difference, do func(*nftables.Set, []nftables.SetElement) error) {
	for _, part := range []struct {
		set  *nftables.Set
		list []nftables.SetElement
	}{{k.services, d.services}, {k.endpoints, d.endpoints}, {k.masquerade, d.masquerade}, {k.hairpin, d.hairpin}} {
		for chunk := range slices.Chunk(part.list, maxElements) {
			if err := do(part.set, chunk); err != nil {
				panic(err) // An element that does not fit its set is a programming error.
			}
		}
	}
}

func choiceOf(f rules.Frontend, t rules.Target) choice {
	return choice{count: len(t.Endpoints), nodePort: f.Address.IsUnspecified(), affinity: t.Affinity}
}

func (k *Kernel) needChain(f rules.Frontend, t rules.Target) {
	if c := choiceOf(f, t); c.count > 0 && !k.chains[c] {
		k.addChain(c)
	}
}

// hairpins returns the elements to delete from and add to the hairpin set, which pairs each
// endpoint address with itself.
func hairpins(old, next rules.Table) (gone, come []nftables.SetElement) {
	before, after := addresses(old), addresses(next)
	for a := range before {
		if !after[a] {
			gone = append(gone, hairpinElement(a))
		}
	}
	for a := range after {
		if !before[a] {
			come = append(come, hairpinElement(a))
		}
	}
	return gone, come
}

// stickyClients reads the session affinities of the table in the kernel that remain valid under
// next.
func (k *Kernel) stickyClients(next rules.Table) []nftables.SetElement {
	elements, err := k.conn.GetSetElements(&nftables.Set{Table: k.table, Name: affinityMap})
	if err != nil {
		return nil // There is no table yet. At worst, clients lose their session affinity.
	}
	var kept []nftables.SetElement
	for _, e := range elements {
		f, endpoint, ok := parseAffinity(e)
		if ok && next[f].Affinity > 0 && slices.Contains(next[f].Endpoints, endpoint) {
			timeout := max(min(e.Expires, next[f].Affinity), time.Second)
			kept = append(kept, nftables.SetElement{Key: e.Key, Val: e.Val, Timeout: timeout})
		}
	}
	return kept
}

// forgetClients deletes the session affinity entries that point to removed endpoints.
func (k *Kernel) forgetClients(old, next rules.Table) error {
	lost := false
	for f, t := range old {
		lost = lost || t.Affinity > 0 && len(missing(t.Endpoints, next[f].Endpoints)) > 0
	}
	if !lost {
		return nil
	}
	// An entry may expire between the read and the delete, which fails the transaction, so retry.
	var err error
	for range 5 {
		var elements []nftables.SetElement
		if elements, err = k.conn.GetSetElements(k.affinity); err != nil {
			break
		}
		var stale []nftables.SetElement
		for _, e := range elements {
			f, endpoint, ok := parseAffinity(e)
			if ok && len(missing([]netip.AddrPort{endpoint}, next[f].Endpoints)) > 0 {
				stale = append(stale, nftables.SetElement{Key: e.Key})
			}
		}
		for chunk := range slices.Chunk(stale, maxElements) {
			if err := k.conn.SetDeleteElements(k.affinity, chunk); err != nil {
				return fmt.Errorf("nftables: forget clients: %w", err)
			}
		}
		if err = k.conn.Flush(); !errors.Is(err, unix.ENOENT) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("nftables: forget clients of endpoints that are gone: %w", err)
	}
	return nil
}

package nft

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

const (
	tableName   = "xebec-proxy"
	affinityMap = "affinity"
	// maxClients limits the size of the session affinity map, which grows with traffic.
	maxClients = 1 << 18
)

// family has what differs between IPv4 and IPv6.
type family struct {
	nft.Family
	socket          uint8 // AF_*
	loopback        netip.Prefix
	portUnreachable uint8 // the ICMP code
}

var families = []family{
	{nft.IPv4, unix.AF_INET, netip.MustParsePrefix("127.0.0.0/8"), 3},
	{nft.IPv6, unix.AF_INET6, netip.MustParsePrefix("::1/128"), 4},
}

func (f family) tables() nftables.TableFamily { return nftables.TableFamily(f.Protocol) }

// rangeIn returns the range of this family, or the zero Prefix.
func (f family) rangeIn(list []netip.Prefix) netip.Prefix {
	if i := slices.IndexFunc(list, func(p netip.Prefix) bool { return f.Has(p.Addr()) }); i >= 0 {
		return list[i]
	}
	return netip.Prefix{}
}

// table is the nftables table of one family.
type table struct {
	family
	serviceRange, podRange netip.Prefix // either may be zero
	ipvs                   bool
	ipvsAddress            netip.Addr // may be zero
	watch                  *nft.Table

	content // since the last reset
}

type content struct {
	tx *nft.Transaction // is committed many times, and so counts all rules and elements

	services   *nftables.Set // frontend -> chain
	internal   *nftables.Set // the same for pods and the node, where it differs
	endpoints  *nftables.Set // frontend . index -> endpoint
	affinity   *nftables.Set // client . frontend -> padding . endpoint, with a timeout
	refused    *nftables.Set // frontends that reject connections
	restricted *nftables.Set // frontends that have source ranges
	sources    *nftables.Set // frontend . network . prefix length
	hairpin    *nftables.Set // endpoint . endpoint, to match a pod's traffic to itself
	virtual    *nftables.Set // frontends that IPVS serves
	admit      *nftables.Chain

	chains  map[choice]string  // those that exist
	lengths map[int]bool       // the prefix lengths that admit has a rule for
	uses    map[netip.Addr]int // how many endpoints have an address
	pending map[element]int    // 1 to add, -1 to delete
	isNew   bool               // the table itself is not committed yet
}

func openTable(f family, c Config) (t *table, err error) {
	t = &table{family: f, serviceRange: f.rangeIn(c.ServiceRanges), podRange: f.rangeIn(c.PodRanges), ipvs: c.IPVS}
	if i := slices.IndexFunc(c.IPVSAddresses, f.Has); i >= 0 && c.IPVS {
		t.ipvsAddress = c.IPVSAddresses[i]
	}
	t.watch, err = nft.Open(f.tables(), tableName)
	return t, err
}

// reset begins a transaction that replaces any existing table with one that has no frontends.
func (t *table) reset(conn *nftables.Conn) {
	tx := &nft.Transaction{Conn: conn, Table: &nftables.Table{Family: t.tables(), Name: tableName}}
	tx.Reset()
	t.content = content{
		tx: tx, isNew: true,
		chains: map[choice]string{}, lengths: map[int]bool{}, uses: map[netip.Addr]int{}, pending: map[element]int{},
	}

	concat, number := nftables.MustConcatSetType, nftables.TypeMark
	address, protocol, port := t.Address, nftables.TypeInetProto, nftables.TypeInetService
	frontend, endpoint := concat(address, protocol, port), concat(address, port)
	t.services = tx.Set(&nftables.Set{Name: "services", KeyType: frontend, IsMap: true, DataType: nftables.TypeVerdict}, nil)
	t.internal = tx.Set(&nftables.Set{Name: "internal", KeyType: frontend, IsMap: true, DataType: nftables.TypeVerdict}, nil)
	t.endpoints = tx.Set(&nftables.Set{Name: "endpoints", KeyType: concat(address, protocol, port, number), IsMap: true, DataType: endpoint}, nil)
	t.affinity = tx.Set(&nftables.Set{
		Name: affinityMap, KeyType: concat(address, address, protocol, port), IsMap: true, DataType: concat(number, address, port),
		Dynamic: true, HasTimeout: true, Size: maxClients,
	}, nil)
	t.refused = tx.Set(&nftables.Set{Name: "refused", KeyType: frontend}, nil)
	t.restricted = tx.Set(&nftables.Set{Name: "restricted", KeyType: frontend}, nil)
	t.sources = tx.Set(&nftables.Set{Name: "sources", KeyType: concat(address, protocol, port, address, number)}, nil)
	t.hairpin = tx.Set(&nftables.Set{Name: "hairpin", KeyType: concat(address, address)}, nil)
	t.addDispatch()
	t.addMasquerade()
	t.addRefusal()
	if t.Family == nft.IPv4 {
		t.addLoopbackGuard()
	}
	if t.ipvs {
		t.virtual = tx.Set(&nftables.Set{Name: "virtual", KeyType: frontend}, nil)
		t.addIPVSMark()
	}
}

// change records that a frontend's target changes. nil means that there is no such frontend.
func (t *table) change(f rules.Frontend, old, next *rules.Target) {
	if old != nil {
		t.count(f, *old, -1)
	}
	if next != nil {
		t.count(f, *next, 1)
	}
}

// count adds sign to the pending count of each element of a frontend, so that those cancel out that
// a change leaves alone. It adds the chains and rules that the elements need.
func (t *table) count(f rules.Frontend, target rules.Target, sign int) {
	key := frontendKey(f)
	add := func(s *nftables.Set, key, value string) { t.pending[element{s, key, value}] += sign }
	addEndpoints := func(to *nftables.Set, c choice, list []netip.AddrPort) {
		add(to, key, t.chainFor(c))
		for i, e := range list {
			add(t.endpoints, key+numberKey(c.firstIndex()+uint32(i)), endpointValue(e))
			a := e.Addr()
			if t.uses[a] += sign; t.uses[a] == 0 || t.uses[a] == sign {
				add(t.hairpin, addressKey(a)+addressKey(a), "")
			}
			if t.uses[a] == 0 {
				delete(t.uses, a)
			}
		}
	}
	addEndpoints(t.services, choiceOf(f, target), target.Endpoints)
	if len(target.Internal) > 0 {
		addEndpoints(t.internal, internalChoiceOf(f, target), target.Internal)
	}
	if len(target.Endpoints) == 0 && !target.Drop {
		add(t.refused, key, "")
	}
	// The kernel cannot send an ICMP error for a packet that was routed to IPVS, because it would
	// come from an address that the node does not have.
	refusedByICMP := len(target.Endpoints) == 0 && f.Protocol == corev1.ProtocolUDP
	if t.ipvs && target.Kind != rules.HostPort && !refusedByICMP {
		add(t.virtual, key, "")
	}
	if target.Restricted {
		add(t.restricted, key, "")
		for _, p := range target.Sources {
			t.admitLength(p.Bits())
			add(t.sources, key+addressKey(p.Masked().Addr())+numberKey(uint32(p.Bits())), "")
		}
	}
}

// stage moves the pending elements into the transaction. It reports whether that has any content.
func (t *table) stage() bool {
	gone, come := map[*nftables.Set][]nftables.SetElement{}, map[*nftables.Set][]nftables.SetElement{}
	for e, count := range t.pending {
		if count < 0 {
			gone[e.set] = append(gone[e.set], nftables.SetElement{Key: []byte(e.key)})
		} else if count > 0 {
			come[e.set] = append(come[e.set], e.encode())
		}
	}
	for s, list := range gone {
		t.tx.Delete(s, list)
	}
	for s, list := range come {
		t.tx.Add(s, list)
	}
	staged := t.isNew || len(gone)+len(come) > 0
	t.pending, t.isNew = map[element]int{}, false
	return staged
}

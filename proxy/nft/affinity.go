package nft

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// stickyRules returns the two ways to a client's endpoint, which both restart its timeout: a known
// client has its previous endpoint, and an unknown one gets that of the key pick.
//
// The program nft 1.0 aborts, even in `nft list ruleset`, at a rule that stores in one map what it
// sees a lookup load. The values of the affinity map therefore begin with a word of padding, and
// each rule loads zeros where nft looks. The lookups overwrite those that matter.
func (t *table) stickyRules(c choice, pick []expr.Any) (known, unknown []expr.Any) {
	data := t.dataRegister()
	padding, port := data-1, data+t.words()
	client := append([]expr.Any{t.Source().Load(keyRegister)}, t.loadFrontend(keyRegister+t.words(), c.anyAddress)...)
	remember := &expr.Dynset{
		SrcRegKey: keyRegister, SrcRegData: padding, SetName: t.affinity.Name, SetID: t.affinity.ID,
		Operation: uint32(unix.NFT_DYNSET_OP_UPDATE), Timeout: c.affinity,
	}
	known = slices.Concat(client, []expr.Any{zero(data, t.words()), zero(port, 1)}, lookUp(t.affinity, padding), []expr.Any{zero(padding, 1), remember})
	unknown = slices.Concat(pick, []expr.Any{zero(padding, 2), zero(data+1, t.words())}, lookUp(t.endpoints, data), client, []expr.Any{remember})
	return known, unknown
}

// readClients reads the session affinities in the kernel, and divides them into those that are valid
// under wanted and the keys of the others.
func (t *table) readClients(conn *nftables.Conn, wanted rules.Table) (valid, stale []nftables.SetElement, err error) {
	elements, err := conn.GetSetElements(&nftables.Set{Table: &nftables.Table{Family: t.tables(), Name: tableName}, Name: affinityMap})
	if err != nil || len(elements) == 0 {
		return nil, nil, err
	}
	local, err := t.localAddresses()
	if err != nil {
		return nil, nil, err
	}
	for _, e := range elements {
		client, f, endpoint := t.parseAffinity(e)
		target := wanted[f]
		candidates := target.Endpoints
		if len(target.Internal) > 0 && (t.podRange.Contains(client) || local[client]) {
			candidates = target.Internal
		}
		if e.Expires <= target.Affinity && target.Affinity > 0 && slices.Contains(candidates, endpoint) {
			valid = append(valid, nftables.SetElement{Key: e.Key, Val: []byte(numberKey(0) + endpointValue(endpoint)), Timeout: max(e.Expires, time.Second)})
		} else {
			stale = append(stale, nftables.SetElement{Key: e.Key})
		}
	}
	return valid, stale, nil
}

// parseAffinity returns zero values for an element that has another format.
func (f family) parseAffinity(e nftables.SetElement) (client netip.Addr, to rules.Frontend, endpoint netip.AddrPort) {
	size := int(f.Address.Bytes)
	if len(e.Key) != 2*size+8 || len(e.Val) < size+4 {
		return client, to, endpoint
	}
	e.Val = e.Val[len(e.Val)-size-4:] // Earlier releases have no padding.
	for name, number := range nft.Protocols {
		if number == e.Key[2*size] {
			to.Protocol = name
		}
	}
	to.Address, to.Port = addressOf(e.Key[size:2*size]), binary.BigEndian.Uint16(e.Key[2*size+4:])
	return addressOf(e.Key[:size]), to, netip.AddrPortFrom(addressOf(e.Val[:size]), binary.BigEndian.Uint16(e.Val[size:]))
}

// forgetClients deletes the session affinities that are no longer valid.
func (k *Kernel) forgetClients() (err error) {
	for _, t := range k.tables {
		// An element may expire between the read and the deletion, which fails the transaction.
		for range 5 {
			if err = k.forgetClientsOf(t); !errors.Is(err, unix.ENOENT) {
				break
			}
		}
		if err != nil {
			return err
		}
	}
	k.staleClients = false
	return nil
}

func (k *Kernel) forgetClientsOf(t *table) error {
	_, stale, err := t.readClients(k.conn, k.wanted)
	if err != nil || len(stale) == 0 {
		return err
	}
	tx := &nft.Transaction{Conn: k.conn, Table: t.tx.Table} // A failure must not spoil t.tx.
	tx.Delete(t.affinity, stale)
	if err := tx.Commit(); err != nil {
		return err
	}
	k.noteWritten()
	return nil
}

package nftwatch

import (
	"encoding/binary"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Sets notices when another program adds or removes elements of a table's sets. It is for sets that
// only their owner changes, not for those that rules fill.
type Sets struct {
	table    *Table
	sizes    map[string]int
	verified uint32 // the generation of the ruleset in which the sizes were last right, or 0
}

// Sets watches the sets that the caller has just written, given by name and number of elements.
func (t *Table) Sets(sizes map[string]int) *Sets { return &Sets{table: t, sizes: sizes} }

// Intact reports whether each set has its number of elements. It reads them only if some table has
// changed since the last call, and otherwise costs one small request.
func (s *Sets) Intact() bool {
	generation := s.table.generation()
	if generation != 0 && generation == s.verified {
		return true
	}
	var conn nftables.Conn
	table := &nftables.Table{Family: s.table.family, Name: s.table.name}
	for name, size := range s.sizes {
		if elements, err := conn.GetSetElements(&nftables.Set{Table: table, Name: name}); err != nil || len(elements) != size {
			return false
		}
	}
	s.verified = generation
	return true
}

// generation returns the number that each transaction in the namespace increases, or 0.
func (t *Table) generation() uint32 {
	replies, err := t.get(unix.NFT_MSG_GETGEN, 0)
	if err != nil || len(replies) != 1 {
		return 0
	}
	attributes, _ := netlink.UnmarshalAttributes(replies[0].Data[4:])
	for _, a := range attributes {
		if a.Type == unix.NFTA_GEN_ID && len(a.Data) == 4 {
			return binary.BigEndian.Uint32(a.Data)
		}
	}
	return 0
}

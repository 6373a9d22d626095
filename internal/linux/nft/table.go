package nft

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const tableHandle = 4 // NFTA_TABLE_HANDLE

// Table notices when another program deletes or replaces an nftables table, or removes
// any of its rules or set elements.
//
// The kernel counts the transactions of a network namespace. While that generation shows no
// transaction but the caller's own, a check is one small request, so callers can poll. Otherwise it
// compares the table's handle and its numbers of rules and elements. It does not notice a rule or
// element that was replaced by another.
//
// Subscribing to the kernel's notifications would be exact, but the kernel then allocates a page for
// each element of every transaction until it is committed.
type Table struct {
	conn   *netlink.Conn
	family nftables.TableFamily
	name   string
	handle uint64 // the kernel never reuses one

	rules, elements int
	generation      uint32 // the last at which the table was known to be intact; 0 if none
}

// Open watches the named table in the current network namespace.
func Open(family nftables.TableFamily, name string) (*Table, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	return &Table{conn: conn, family: family, name: name}, nil
}

// Close releases the connection to the kernel.
func (t *Table) Close() error { return t.conn.Close() }

// Replace replaces the table, in one transaction, with what write adds.
func (t *Table) Replace(write func(*Transaction)) error {
	tx, err := Begin(t.family, t.name)
	if err != nil {
		return err
	}
	tx.Reset()
	write(tx)
	if err := tx.Commit(); err != nil {
		return err
	}
	t.Written(tx.Rules, tx.Elements)
	return nil
}

// Written records that the caller has just committed one transaction, after which the table has
// this many rules and set elements. The elements of dynamic sets, which packets add, do not count.
func (t *Table) Written(rules, elements int) {
	t.handle, t.rules, t.elements = t.readHandle(), rules, elements
	if now := t.readGeneration(); t.generation != 0 && now == t.generation+1 {
		t.generation = now
	} else {
		t.generation = 0
	}
}

// Exists reports whether the kernel has the table, whoever has written it.
func (t *Table) Exists() bool { return t.readHandle() != 0 }

// Intact reports whether the table is as last written. A table that cannot be read is not.
func (t *Table) Intact() bool {
	now := t.readGeneration()
	if now != 0 && now == t.generation {
		return true
	}
	t.generation = 0
	if t.handle == 0 || t.readHandle() != t.handle {
		return false
	}
	if rules, err := t.get(unix.NFT_MSG_GETRULE, netlink.Dump); err != nil || len(rules) != t.rules {
		return false
	}
	if elements, err := t.countElements(); err != nil || elements != t.elements {
		return false
	}
	t.generation = now
	return true
}

// readHandle returns 0 if there is no such table.
func (t *Table) readHandle() uint64 {
	if tables, err := t.get(unix.NFT_MSG_GETTABLE, 0); err == nil && len(tables) == 1 {
		if handle := attribute(tables[0], tableHandle); len(handle) == 8 {
			return binary.BigEndian.Uint64(handle)
		}
	}
	return 0
}

// readGeneration returns 0, which the kernel never uses, if it fails.
func (t *Table) readGeneration() uint32 {
	if replies, err := t.get(unix.NFT_MSG_GETGEN, 0); err == nil && len(replies) == 1 {
		if id := attribute(replies[0], unix.NFTA_GEN_ID); len(id) == 4 {
			return binary.BigEndian.Uint32(id)
		}
	}
	return 0
}

func (t *Table) countElements() (int, error) {
	sets, err := t.get(unix.NFT_MSG_GETSET, netlink.Dump)
	if err != nil {
		return 0, err
	}
	count := 0
	for _, set := range sets {
		if flags := attribute(set, unix.NFTA_SET_FLAGS); len(flags) == 4 && binary.BigEndian.Uint32(flags)&unix.NFT_SET_EVAL != 0 {
			continue
		}
		name := netlink.Attribute{Type: unix.NFTA_SET_ELEM_LIST_SET, Data: attribute(set, unix.NFTA_SET_NAME)}
		parts, err := t.get(unix.NFT_MSG_GETSETELEM, netlink.Dump, name)
		if err != nil {
			return 0, err
		}
		for _, part := range parts {
			elements, err := netlink.NewAttributeDecoder(attribute(part, unix.NFTA_SET_ELEM_LIST_ELEMENTS))
			if err != nil {
				return 0, err
			}
			count += elements.Len()
		}
	}
	return count, nil
}

func (t *Table) get(kind netlink.HeaderType, flags netlink.HeaderFlags, more ...netlink.Attribute) ([]netlink.Message, error) {
	// The attribute with the table's name has the same number in all kinds of requests.
	attributes, err := netlink.MarshalAttributes(append(more, netlink.Attribute{Type: unix.NFTA_TABLE_NAME, Data: []byte(t.name + "\x00")}))
	if err != nil {
		return nil, err
	}
	return t.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | kind, Flags: netlink.Request | flags},
		Data:   append([]byte{byte(t.family), unix.NFNETLINK_V0, 0, 0}, attributes...),
	})
}

// attribute returns the value of an attribute of a reply, or nil.
func attribute(m netlink.Message, kind uint16) []byte {
	attributes, _ := netlink.UnmarshalAttributes(m.Data[4:])
	for _, a := range attributes {
		if a.Type&^netlink.Nested == kind {
			return a.Data
		}
	}
	return nil
}

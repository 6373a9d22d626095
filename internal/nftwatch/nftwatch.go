// Package nftwatch notices when another program flushes, deletes or replaces an nftables table.
//
// A check costs two small netlink requests, so callers can poll. It compares the table's handle and
// its number of rules; [Sets] notices changes to set elements.
package nftwatch

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const tableHandle = 4 // NFTA_TABLE_HANDLE

// Table watches one table.
type Table struct {
	conn   *netlink.Conn
	family nftables.TableFamily
	name   string
	handle uint64 // the kernel never reuses one
	rules  int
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

// Written records that the caller has just written the table, which now has this many rules.
func (t *Table) Written(rules int) { t.handle, t.rules = t.readHandle(), rules }

// Exists reports whether the kernel has the table, whoever has written it.
func (t *Table) Exists() bool { return t.readHandle() != 0 }

// Intact reports whether the table is as last written. A table that cannot be read is not.
func (t *Table) Intact() bool {
	if t.handle == 0 || t.readHandle() != t.handle {
		return false
	}
	rules, err := t.get(unix.NFT_MSG_GETRULE, netlink.Dump)
	return err == nil && len(rules) == t.rules
}

// readHandle returns 0 if there is no such table.
func (t *Table) readHandle() uint64 {
	tables, err := t.get(unix.NFT_MSG_GETTABLE, 0)
	if err != nil || len(tables) != 1 {
		return 0
	}
	attributes, _ := netlink.UnmarshalAttributes(tables[0].Data[4:])
	for _, a := range attributes {
		if a.Type == tableHandle && len(a.Data) == 8 {
			return binary.BigEndian.Uint64(a.Data)
		}
	}
	return 0
}

func (t *Table) get(kind netlink.HeaderType, flags netlink.HeaderFlags) ([]netlink.Message, error) {
	// NFTA_TABLE_NAME and NFTA_RULE_TABLE have the same number.
	name, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: unix.NFTA_TABLE_NAME, Data: []byte(t.name + "\x00")}})
	if err != nil {
		return nil, err
	}
	return t.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | kind, Flags: netlink.Request | flags},
		Data:   append([]byte{byte(t.family), unix.NFNETLINK_V0, 0, 0}, name...),
	})
}

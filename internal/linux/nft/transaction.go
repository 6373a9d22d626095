package nft

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	// maxElements is how many set elements fit the 64 KiB of one netlink attribute.
	maxElements = 400
	// bufferSize holds a whole transaction, and the acknowledgements of all its messages.
	bufferSize = 64 << 20
)

// lastSetID replaces the library's counter of set IDs, which has no lock although the proxy and the
// network write tables at the same time. IDs are not reused: the kernel looks a missing set up by
// its ID, and must not find another one.
var lastSetID atomic.Uint32

// Transaction collects changes to one table, which take effect together or not at all.
type Transaction struct {
	*nftables.Conn
	Table    *nftables.Table
	Rules    int // added so far
	Elements int // added so far, less those deleted
	err      error
}

// Connect returns a connection that can carry large transactions.
func Connect(options ...nftables.ConnOption) (*nftables.Conn, error) {
	conn, err := nftables.New(append(options, nftables.WithSockOptions(func(c *netlink.Conn) error {
		// Without this option, each acknowledgement of an error repeats its request.
		return errors.Join(c.SetWriteBuffer(bufferSize), c.SetReadBuffer(bufferSize), c.SetOption(netlink.CapAcknowledge, true))
	}))...)
	if err != nil {
		return nil, fmt.Errorf("nftables: %w", err)
	}
	return conn, nil
}

// Begin starts a transaction that creates the table if it is missing.
func Begin(family nftables.TableFamily, name string) (*Transaction, error) {
	conn, err := Connect()
	if err != nil {
		return nil, err
	}
	return &Transaction{Conn: conn, Table: conn.AddTable(&nftables.Table{Family: family, Name: name})}, nil
}

// Reset replaces the table with an empty one.
func (t *Transaction) Reset() {
	t.AddTable(t.Table) // Deleting a missing table would fail the transaction.
	t.DelTable(t.Table)
	t.AddTable(t.Table)
}

// Hook adds a base chain.
func (t *Transaction) Hook(name string, kind nftables.ChainType, at *nftables.ChainHook, priority *nftables.ChainPriority) *nftables.Chain {
	return t.AddChain(&nftables.Chain{Table: t.Table, Name: name, Type: kind, Hooknum: at, Priority: priority, Policy: new(nftables.ChainPolicyAccept)})
}

// Rule appends a rule to a chain.
func (t *Transaction) Rule(c *nftables.Chain, parts ...[]expr.Any) {
	t.AddRule(&nftables.Rule{Table: t.Table, Chain: c, Exprs: slices.Concat(parts...)})
	t.Rules++
}

// Set adds a named set with its elements.
func (t *Transaction) Set(s *nftables.Set, elements []nftables.SetElement) *nftables.Set {
	s.Table, s.ID = t.Table, lastSetID.Add(1)
	t.err = errors.Join(t.err, t.AddSet(s, nil))
	t.Add(s, elements)
	return s
}

// Add adds elements to a set.
func (t *Transaction) Add(s *nftables.Set, elements []nftables.SetElement) {
	for chunk := range slices.Chunk(elements, maxElements) {
		t.err = errors.Join(t.err, t.SetAddElements(s, chunk))
	}
	if !s.Dynamic {
		t.Elements += len(elements)
	}
}

// Delete deletes elements from a set. The transaction fails if one of them is missing.
func (t *Transaction) Delete(s *nftables.Set, elements []nftables.SetElement) {
	for chunk := range slices.Chunk(elements, maxElements) {
		t.err = errors.Join(t.err, t.SetDeleteElements(s, chunk))
	}
	if !s.Dynamic {
		t.Elements -= len(elements)
	}
}

// Commit sends the transaction to the kernel.
func (t *Transaction) Commit() error {
	if t.err == nil {
		t.err = t.Flush()
	}
	if t.err != nil {
		return fmt.Errorf("nftables: write table %s: %w", t.Table.Name, t.err)
	}
	return nil
}

// Remove deletes a table, if it exists.
func Remove(family nftables.TableFamily, name string) error {
	t, err := Begin(family, name)
	if err != nil {
		return err
	}
	t.DelTable(t.Table)
	if err := t.Commit(); !errors.Is(err, unix.EOPNOTSUPP) { // The kernel has no tables of that family.
		return err
	}
	return nil
}

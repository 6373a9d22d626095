package nft

import (
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestIntact(t *testing.T) {
	const family = nftables.TableFamilyIPv4
	var elements []nftables.SetElement
	for i := range 3000 { // several messages
		elements = append(elements, nftables.SetElement{Key: []byte{10, 0, byte(i >> 8), byte(i)}})
	}
	for name, c := range map[string]struct {
		change func(tx *Transaction, s *nftables.Set)
		intact bool
	}{
		"other table": {func(tx *Transaction, _ *nftables.Set) {
			tx.AddTable(&nftables.Table{Family: family, Name: "b"})
		}, true},
		"flush ruleset": {func(tx *Transaction, _ *nftables.Set) { tx.FlushRuleset() }, false},
		"flush table":   {func(tx *Transaction, _ *nftables.Set) { tx.FlushTable(tx.Table) }, false},
		"flush set":     {func(tx *Transaction, s *nftables.Set) { tx.FlushSet(s) }, false},
		"one element":   {func(tx *Transaction, s *nftables.Set) { tx.Delete(s, elements[7:8]) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			namespacetest.Enter(t)
			commit := func(stage func(*Transaction)) {
				t.Helper()
				tx, err := Begin(family, "a")
				if err != nil {
					t.Fatal(err)
				}
				stage(tx)
				if err := tx.Commit(); err != nil {
					t.Fatal(err)
				}
			}
			watch, err := Open(family, "a")
			if err != nil {
				t.Fatal(err)
			}
			defer watch.Close()
			set := &nftables.Set{Name: "s", KeyType: nftables.TypeIPAddr}
			commit(func(tx *Transaction) {
				tx.Set(set, elements)
				tx.Rule(tx.AddChain(&nftables.Chain{Table: tx.Table, Name: "c"}), Verdict(expr.VerdictAccept))
			})
			if watch.Written(1, len(elements)); !watch.Intact() {
				t.Fatal("not intact after the write")
			}

			// A write of the owner's must not hide the change before it.
			commit(func(tx *Transaction) { c.change(tx, set) })
			commit(func(tx *Transaction) { tx.AddChain(&nftables.Chain{Table: tx.Table, Name: "d"}) })
			if watch.Written(1, len(elements)); watch.Intact() != c.intact {
				t.Errorf("intact is not %v", c.intact)
			}
		})
	}
}

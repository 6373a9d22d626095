package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
)

// An exported history is stable while the store is compacted, and importing it gives an equal
// store.
func TestHistoryExportAndImport(t *testing.T) {
	s := open(t, vfs.NewMem())
	s.apply(put("a", "1"), put("b", "1"), remove("b"), put("c", "1"), compact(4), put("a", "2"), put("c", "2"), remove("c"))
	want := hashKV(t, s.Store)
	snapshot, err := s.Export()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	s.apply(compact(7))
	s.sweeper.wait(context.Background())

	var history []string
	for c, err := range snapshot.History() {
		if err != nil {
			t.Fatal(err)
		}
		history = append(history, fmt.Sprintf("%d %s=%s", c.KV.ModRevision, c.KV.Key, c.KV.Value))
	}
	if expected := []string{"2 a=1", "5 c=1", "6 a=2", "7 c=2", "8 c="}; !slices.Equal(history, expected) {
		t.Errorf("history %q, want %q", history, expected)
	}

	state := Import{Changes: snapshot.History(), CompactRevision: snapshot.CompactRevision()}
	var stream bytes.Buffer
	if _, err := state.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	other := open(t, vfs.NewMem())
	if err := other.Restore(&stream); err != nil {
		t.Fatal(err)
	}
	if got := hashKV(t, other.Store); got != want {
		t.Errorf("hash of the imported store %x, want %x", got, want)
	}
	if got, err := other.Range(&kv.RangeRequest{Span: everything, Revision: 5}); err != nil || got.Count != 2 {
		t.Errorf("at revision 5: %+v, %v", got, err)
	}
}

func TestExportIsWholeWhileCompactionsOvertakeIt(t *testing.T) {
	const keys = 5000
	s := open(t, vfs.NewMem())
	for i := range keys {
		s.apply(put(fmt.Sprint(i), "1"))
	}
	exporting, done := context.WithCancel(t.Context())
	go func() {
		defer done()
		for range 100 {
			export, err := s.Export()
			if err != nil {
				t.Error(err)
				return
			}
			found := map[string]bool{}
			for c := range export.Outline() {
				found[string(c.KV.Key)] = true
			}
			if err := export.Close(); err != nil || len(found) != keys {
				t.Errorf("%d keys, want %d; %v", len(found), keys, err)
			}
		}
	}()
	for exporting.Err() == nil {
		s.apply(put("999", "2"), compact(s.Revision()+1)) // the last key that an export comes to
		s.sweeper.wait(t.Context())
	}
}

// An export that lacks one of its leases would look complete, and that lease's keys would never
// expire.
func TestDamagedLeaseIsNotLeftOut(t *testing.T) {
	s := open(t, vfs.NewMem())
	if err := s.writer.db.Set(leaseKey(1), []byte("noise"), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	if leases, err := snapshot.Leases(); !errors.Is(err, errDamaged) {
		t.Errorf("leases %v, error %v", leases, err)
	}
}

package store

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/store/command"
)

// Compaction frees disk space even without further writes.
func TestSpaceComesBack(t *testing.T) {
	const keys, size = 100, 50_000
	f := open(t, vfs.NewMem())
	value := make([]byte, size)
	for i := range 5 * keys {
		rand.Read(value)
		f.apply(put(fmt.Sprint(i%keys), string(value)))
	}
	// Into the last level, where the old tables of a large store are, far from the deletions.
	if err := f.writer.db.rewrite(t.Context(), f.Revision()); err != nil {
		t.Fatal(err)
	}
	f.apply(compact(f.Revision()))
	if err := f.Reclaim(t.Context()); err != nil {
		t.Fatal(err)
	}
	if tables := f.writer.db.Metrics().Total().TablesSize; tables > keys*size*11/10 {
		t.Errorf("%d bytes of tables hold %d of values", tables, keys*size)
	}
}

// After few changes the sweeper looks for their keys, after many it visits all. The index is the same.
func TestIndexForgets(t *testing.T) {
	for _, keys := range []int{10, 2 * sweepStep} {
		f := open(t, vfs.NewMem())
		var commands []command.Command
		for i := range keys {
			key := fmt.Sprint(i)
			if commands = append(commands, put(key, "old"), put(key, "new")); i%2 == 0 {
				commands = append(commands, remove(key))
			}
		}
		f.apply(commands...)
		f.apply(compact(f.Revision()))
		if err := f.Reclaim(t.Context()); err != nil {
			t.Fatal(err)
		}
		versions := 0
		for newest := range f.view.Load().keys.Newest() {
			versions += len(slices.Collect(newest.Versions(f.Revision())))
		}
		if versions != keys/2 {
			t.Errorf("the index has %d versions of %d keys", versions, keys/2)
		}
	}
}

// A long run of garbage is deleted as one range, which must not include the live changes at its
// ends or between two runs.
func TestSweepLeavesWhatIsReadable(t *testing.T) {
	f := open(t, vfs.NewMem())
	for round := range 3 {
		for _, length := range []int{1, minRun - 1, minRun, minRun + 1, 2 * sweepStep} {
			commands := []command.Command{put(fmt.Sprint("kept ", length, round%2), "v"), put("gone", "v"), remove("gone")}
			f.apply(append(commands, slices.Repeat([]command.Command{put("hot", "v")}, length)...)...)
		}
		f.apply(compact(f.Revision() - 3))
		if err := f.Reclaim(t.Context()); err != nil {
			t.Fatal(err)
		}
		var stored, readable []string
		var err error
		for key := range scan(f.writer.db, prefixHistory, &err) {
			stored = append(stored, string(key))
		}
		for _, c := range f.view.Load().readableChanges() {
			readable = append(readable, string(appendHistoryKey(nil, c.Revision)))
		}
		if slices.Sort(readable); err != nil || !slices.Equal(stored, readable) {
			t.Fatalf("round %d: the database has %x, want %x (%v)", round, stored, readable, err)
		}
	}
}

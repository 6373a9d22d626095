package dbfile

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.etcd.io/bbolt"

	"github.com/xebec-io/xebec/api/kv"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readAll uses every method of a file.
func readAll(path string) (Meta, []Change, error) {
	f, err := Open(path)
	if err != nil {
		return Meta{}, nil, err
	}
	var changes []Change
	var changesErr error
	for c, err := range f.Changes() {
		changes, changesErr = append(changes, c), err
	}
	meta, metaErr := f.Meta()
	_, summaryErr := f.Summary()
	return meta, changes, errors.Join(changesErr, metaErr, summaryErr, f.Close())
}

// samples returns a database as this package writes it, and a copy as etcd has it in its data
// directory: with small buckets inline, and without a freelist. In both, the keys need a branch.
func samples(t testing.TB) (ours, etcds []byte) {
	changes := slices.Clone(history)
	for revision := range kv.Revision(6) {
		changes = append(changes, Change{KV: kv.KeyValue{Key: []byte("c"), Value: make([]byte, 1500), ModRevision: 5 + revision}})
	}
	path := filepath.Join(t.TempDir(), "db")
	write(t, path, Meta{Index: 9, Leases: []Lease{{ID: 7, TTL: 60}}}, sequence(changes), pageBytes)
	from, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	must(t, err)
	to, err := bbolt.Open(path+".copy", 0o600, &bbolt.Options{PageSize: pageBytes, NoFreelistSync: true, NoSync: true})
	must(t, err)
	var snapshot bytes.Buffer
	must(t, errors.Join(bbolt.Compact(to, from, 0), to.View(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(&snapshot)
		return err
	}), from.Close(), to.Close()))
	ours, err = os.ReadFile(path)
	must(t, err)
	return ours, snapshot.Bytes()
}

// FuzzDamage overwrites a part of a database that has no hash. Reading it must end, with memory in
// proportion to the file, in an error or in a history that is in order.
func FuzzDamage(f *testing.F) {
	ours, etcds := samples(f)
	files := map[bool][]byte{false: ours, true: etcds}
	for _, byEtcd := range []bool{false, true} {
		f.Add(byEtcd, uint8(0), uint16(0), []byte{})
		for page := range uint8(len(files[byEtcd]) / pageBytes) {
			for offset := uint16(8); offset < headerBytes+elementBytes; offset += 4 {
				f.Add(byEtcd, page, offset, []byte{0xff, 0xff, 0xff, 0x0f})
			}
		}
	}
	path := filepath.Join(f.TempDir(), "db")
	f.Fuzz(func(t *testing.T, byEtcd bool, page uint8, offset uint16, damage []byte) {
		file := slices.Clone(files[byEtcd])
		copy(file[(int(page)*pageBytes+int(offset))%len(file):], damage)
		must(t, os.WriteFile(path, file, 0o600))
		defer os.Remove(path)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		meta, changes, err := readAll(path)
		runtime.ReadMemStats(&after)
		if spent := after.TotalAlloc - before.TotalAlloc; spent > 100*uint64(len(file)) {
			t.Errorf("reading %d bytes allocated %d", len(file), spent)
		}
		if err == nil {
			_, err = New(meta, sequence(changes), nil)
			must(t, err)
		} else if bytes.Equal(file, files[byEtcd]) {
			t.Errorf("without damage: %v", err)
		}
	})
}

// FuzzRoundTrip writes a history with one change for each byte of steps, and reads it back.
func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte{}, []byte{}, int64(0), uint16(0))
	f.Add([]byte{1, 4, 2, 255, 253}, []byte("\x00key"), int64(-1), uint16(pageBytes))
	f.Add(bytes.Repeat([]byte{9}, 100), []byte("k"), int64(1<<40), uint16(0))
	path := filepath.Join(f.TempDir(), "db")
	f.Fuzz(func(t *testing.T, steps, key []byte, number int64, nodeBytes uint16) {
		meta := Meta{
			Index: uint64(number), Term: ^uint64(number), CompactRevision: kv.Revision(max(number, 0)),
			Leases: []Lease{{ID: kv.LeaseID(number), TTL: number / 2, Remaining: number / 3}},
			Auth:   Auth{Enabled: number < 0, Revision: uint64(number), Users: map[string][]byte{"u" + string(key): steps}},
		}
		var changes []Change
		revision := kv.Revision(2)
		for i, step := range steps[:min(len(steps), 200)] {
			revision += kv.Revision(step & 1)
			c := Change{Sub: int64(i), Deleted: step&2 != 0, KV: kv.KeyValue{Key: key, ModRevision: revision}}
			if !c.Deleted {
				c.KV.Value = bytes.Repeat([]byte{step}, int(step)*33)
				c.KV.CreateRevision, c.KV.Version, c.KV.Lease = 2, int64(i), kv.LeaseID(number)
			}
			changes = append(changes, c)
		}
		const rootBytes = 600 // the list of buckets must fit into one node
		write(t, path, meta, sequence(changes), rootBytes+int(nodeBytes))
		defer os.Remove(path)
		gotMeta, got, err := readAll(path)
		must(t, err)
		if diff := cmp.Diff(meta, gotMeta, cmpopts.EquateEmpty()) + cmp.Diff(changes, got, cmp.Comparer(bytes.Equal)); diff != "" {
			t.Errorf("-written +read:\n%s", diff)
		}
	})
}

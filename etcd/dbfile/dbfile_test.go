package dbfile

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"

	"github.com/xebec-io/xebec/api/kv"
)

var history = []Change{
	{KV: kv.KeyValue{Key: []byte("a"), Value: []byte("1"), CreateRevision: 2, ModRevision: 2, Version: 1, Lease: 7}},
	{KV: kv.KeyValue{Key: []byte("b"), Value: []byte("2"), CreateRevision: 3, ModRevision: 3, Version: 1}},
	{Sub: 1, KV: kv.KeyValue{Key: []byte("a"), Value: []byte("3"), CreateRevision: 2, ModRevision: 3, Version: 2}},
	{Deleted: true, KV: kv.KeyValue{Key: []byte("b"), ModRevision: 4}},
}

func sequence(list []Change) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for _, c := range list {
			if !yield(c, nil) {
				return
			}
		}
	}
}

func write(t testing.TB, path string, m Meta, changes iter.Seq2[Change, error], nodeBytes int) {
	t.Helper()
	d, err := plan(m, changes, nodeBytes)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := d.WriteTo(file); err != nil {
		t.Fatal(err)
	}
	if info, err := file.Stat(); err != nil || info.Size() != d.Bytes() {
		t.Errorf("a file of %d bytes, %d were planned", info.Size(), d.Bytes())
	}
}

func TestRoundTrip(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	meta := Meta{
		Index: 10, Term: 2, CompactRevision: 1, ConfState: []byte(`{"voters":[1]}`),
		Members: map[uint64][]byte{0xabc: []byte(`{"id":2748}`)},
		Leases:  []Lease{{ID: 7, TTL: 60, Remaining: 30}, {ID: 8, TTL: 10}},
		Auth:    Auth{Enabled: true, Revision: 9, Users: map[string][]byte{"root": []byte("u")}, Roles: map[string][]byte{"a": []byte("r")}},
	}
	write(t, path, meta, sequence(history), nodeBytes)
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	got, err := f.Meta()
	if err != nil {
		t.Fatal(err)
	}
	meta.ConfState, meta.Members = nil, nil
	if diff := cmp.Diff(meta, got); diff != "" {
		t.Errorf("meta data (-written +read):\n%s", diff)
	}
	var changes []Change
	for c, err := range f.Changes() {
		if err != nil {
			t.Fatal(err)
		}
		changes = append(changes, c)
	}
	if diff := cmp.Diff(history, changes); diff != "" {
		t.Errorf("history (-written +read):\n%s", diff)
	}
	summary, err := f.Summary()
	if err != nil || summary.Revision != 4 || summary.Keys != 1 || summary.Version != StorageVersion {
		t.Errorf("summary %+v, %v", summary, err)
	}
}

func TestOpenChecksTheHash(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	write(t, path, Meta{}, sequence(history), nodeBytes)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)
	sent := append(content, sum[:]...)
	for _, tc := range []struct {
		name   string
		damage int // offset; -1: none
		cut    int // bytes from the end
		want   error
	}{{"intact", -1, 0, nil}, {"damaged", len(content) / 2, 0, ErrHash}, {"part of the hash", -1, 1, ErrHash}, {"no hash", -1, sha256.Size, nil}} {
		data := append([]byte(nil), sent[:len(sent)-tc.cut]...)
		if tc.damage >= 0 {
			data[tc.damage] ^= 1
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := Open(path)
		if !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, err, tc.want)
		}
		if f != nil {
			f.Close()
		}
	}
}

func TestOpenRefusesOtherFiles(t *testing.T) {
	for _, content := range []string{"", "short", string(make([]byte, 1<<16))} {
		path := filepath.Join(t.TempDir(), "db")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if f, err := Open(path); err == nil {
			f.Close()
			t.Errorf("a file of %d bytes was opened", len(content))
		} else if content == "" && !strings.Contains(err.Error(), "is empty") {
			t.Errorf("an empty file: %v", err)
		}
	}
}

func TestOpenRefusesAFileThatIsCutOff(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	write(t, path, Meta{}, sequence(history), nodeBytes)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	for size := info.Size() - 1000; size > 0; size -= 1000 {
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
		if f, err := Open(path); err == nil {
			f.Close()
			t.Errorf("%d of %d bytes were opened", size, info.Size())
		}
	}
}

// bbolt accepts databases of every shape: its check passes, it finds every revision, and it can
// write to them.
func TestShapes(t *testing.T) {
	for _, tc := range []struct{ changes, size, nodeBytes int }{
		{0, 0, nodeBytes}, {1, 0, nodeBytes}, {3, 3 * nodeBytes, nodeBytes}, {20_000, 0, nodeBytes}, {3000, 900, nodeBytes}, {3000, 10, 600},
	} {
		t.Run(fmt.Sprintf("%d of %d bytes in nodes of %d", tc.changes, tc.size, tc.nodeBytes), func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			value := make([]byte, tc.size)
			write(t, path, Meta{}, func(yield func(Change, error) bool) {
				for i := range tc.changes {
					rev := kv.Revision(i + 2)
					if !yield(Change{KV: kv.KeyValue{Key: []byte("k"), Value: value, CreateRevision: 2, ModRevision: rev, Version: int64(i + 1)}}, nil) {
						return
					}
				}
			}, tc.nodeBytes)
			f, err := Open(path) // which has bbolt check it
			if err != nil {
				t.Fatal(err)
			}
			found := 0
			for c, err := range f.Changes() {
				if err != nil || c.KV.ModRevision != kv.Revision(found+2) || len(c.KV.Value) != tc.size {
					t.Fatalf("change %d: %+v, %v", found, c, err)
				}
				found++
			}
			if err := f.Close(); err != nil || found != tc.changes {
				t.Errorf("%d changes, want %d; %v", found, tc.changes, err)
			}

			db, err := bbolt.Open(path, 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			err = db.Update(func(tx *bbolt.Tx) error { // as etcd does when it compacts
				b := tx.Bucket(bucketKey)
				for i := 0; i < tc.changes; i += 2 {
					key := revisionKey(nil, kv.Revision(i+2), 0, false)
					if b.Get(key) == nil {
						t.Errorf("revision %d is not there", i+2)
					}
					if err := b.Delete(key); err != nil {
						return err
					}
				}
				return b.Put(revisionKey(nil, 1<<40, 0, false), value)
			})
			if err == nil {
				err = db.View(checkStructure)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNewRefusesDisorder(t *testing.T) {
	if _, err := New(Meta{}, sequence([]Change{history[1], history[0]}), nil); err == nil {
		t.Error("a history that goes back was accepted")
	}
}

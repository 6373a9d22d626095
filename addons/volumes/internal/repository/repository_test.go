package repository

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/testing/treetest"
)

// fixture backs a directory up as the controller does.
type fixture struct {
	*testing.T
	backup.Target
	dir, source string
	listings    map[string][]byte   // by generation
	states      map[string][]string // by the name of a backup
	// writes is how many more changes of the target succeed.
	writes atomic.Int64
}

var errKilled = errors.New("killed")

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), source: t.TempDir(), listings: map[string][]byte{}, states: map[string][]string{}}
	var err error
	f.Target, err = target.Open(f.dir)
	f.must(err)
	f.writes.Store(1 << 30)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if f.writes.Add(-1) < 0 {
		return errKilled
	}
	return f.Target.Put(ctx, name, content, size)
}

func (f *fixture) Remove(ctx context.Context, name string) error {
	if f.writes.Add(-1) < 0 {
		return errKilled
	}
	return f.Target.Remove(ctx, name)
}

func (f *fixture) ListDir(ctx context.Context, dir string) ([]backup.Object, error) {
	return backup.Bound(f.Target).ListDir(ctx, dir)
}

func (f *fixture) open() *Repository { return Open(backup.Bound(f), Key{1}, "claim") }

func (f *fixture) write(name string, data []byte) {
	f.must(os.WriteFile(f.source+"/"+name, data, 0o600))
}

func (f *fixture) try(name string, changes ...func(*Manifest)) (*Manifest, error) {
	r := f.open()
	m, err := r.Begin(f.Context(), volumeapi.Stored{ID: r.ID(name), Name: name, Scheduled: true})
	f.must(err)
	for _, change := range changes {
		change(m)
	}
	var patch, listing bytes.Buffer
	pass := tree.Pass{Listing: tree.NewEncoder(&listing), Patch: tree.NewEncoder(&patch), Quiet: true}
	if m.Generation != "" {
		pass.Base = tree.NewDecoder(bytes.NewReader(f.listings[m.Generation]))
	}
	f.must(tree.Diff(f.Context(), f.source, pass))
	f.listings[name], f.states[name] = listing.Bytes(), treetest.Describe(f, f.source)
	if err := r.Append(f.Context(), m, tree.NewDecoder(&patch), name); err != nil {
		return nil, err
	}
	return m, r.Commit(f.Context(), m)
}

func (f *fixture) backUp(name string, changes ...func(*Manifest)) *Manifest {
	f.Helper()
	m, err := f.try(name, changes...)
	f.must(err)
	return m
}

func (f *fixture) prune(keep int) error {
	r := f.open()
	expired, err := r.Expired(f.Context(), keep)
	for _, m := range expired {
		err = errors.Join(err, r.Delete(f.Context(), m.ID))
	}
	return errors.Join(err, r.Collect(f.Context()))
}

func (f *fixture) check(m *Manifest) {
	f.Helper()
	root := f.TempDir()
	for _, p := range m.Patches {
		var patch bytes.Buffer
		f.must(f.open().Read(f.Context(), p, &patch))
		f.must(tree.Apply(f.Context(), root, tree.NewDecoder(&patch)))
	}
	treetest.Check(f, root, f.states[m.Name])
}

func (f *fixture) objects(pattern string) []string {
	files, _ := filepath.Glob(f.dir + "/*/*/" + pattern)
	return files
}

func (f *fixture) flip(file string) {
	data, err := os.ReadFile(file)
	f.must(err)
	data[len(data)/2] ^= 1
	f.must(os.WriteFile(file, data, 0o600))
}

// damage changes a bit in the data that a backup has added.
func (f *fixture) damage(m *Manifest) {
	ids, err := f.open().readIndex(f.Context(), m.Patches[len(m.Patches)-1].Data)
	f.must(err)
	f.flip(f.dir + "/" + f.open().chunkName(ids[0]))
}

func TestMovedDataIsStoredOnceAndEncrypted(t *testing.T) {
	f, data := newFixture(t), treetest.Noise(1, 10<<20)
	f.write("a", data)
	f.write("text", bytes.Repeat([]byte("secret"), 1<<19))
	if m := f.backUp("first"); m.AddedBytes > 11<<20 {
		t.Errorf("the text is not compressed: %d bytes", m.AddedBytes)
	}
	f.must(os.Remove(f.source + "/a"))
	f.write("b", append([]byte("shifted"), data...))
	m := f.backUp("second")
	if f.check(m); m.AddedBytes > 2*maxChunkBytes {
		t.Errorf("moved data has added %d bytes", m.AddedBytes)
	}
	if m := f.backUp("third"); len(m.Patches) != 1 {
		t.Errorf("a chain of nearly twice the data goes on: %v", m.Patches)
	}
	for _, file := range f.objects("chunks/*/*/*") {
		if stored, _ := os.ReadFile(file); bytes.Contains(stored, data[100:132]) || bytes.Contains(stored, []byte("secret")) {
			t.Errorf("%s is not encrypted", file)
		}
	}
}

func TestKillAfterEachWrite(t *testing.T) {
	f := newFixture(t)
	f.write("file", nil)
	f.backUp("start")
	for writes, err := int64(0), errKilled; err != nil; writes++ {
		f.write("file", treetest.Noise(uint64(writes), 1000))
		f.writes.Store(writes)
		if _, err = f.try(fmt.Sprint(writes), (*Manifest).Restart); err == nil {
			err = f.prune(1)
		}
		list, listErr := f.open().List(t.Context())
		if err != nil && !errors.Is(err, errKilled) || listErr != nil || len(list) == 0 {
			t.Fatalf("after %d writes: %v; %d backups, %v", writes, err, len(list), listErr)
		}
		for _, m := range list {
			f.check(m)
		}
	}
	if left := f.objects("chunks/*/*/*"); len(left) != 4 { // two streams with their indexes
		t.Errorf("these chunks are left: %v", left)
	}
}

func TestNextBackupRepairs(t *testing.T) {
	for name, harm := range map[string]func(*fixture) *Manifest{
		"found by verification": func(f *fixture) *Manifest {
			m := f.backUp("old")
			if f.damage(m); !errors.Is(f.open().Verify(f.Context(), m), ErrDamaged) {
				f.Error("the damage is not found")
			}
			return m
		},
		"not read for long": func(f *fixture) *Manifest {
			m := f.backUp("old", func(m *Manifest) { m.Verified.Time = time.Now().Add(-2 * verifyAfter) })
			f.damage(m)
			return m
		},
		"missing": func(f *fixture) *Manifest {
			m := f.backUp("old")
			f.must(os.Remove(f.dir + "/" + f.open().chunkName(m.Patches[0].Data)))
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.write("file", []byte("data"))
			old := harm(f)
			f.check(f.backUp("new"))
			f.check(old)
		})
	}
}

func TestRetentionKeepsTheLastGoodBackup(t *testing.T) {
	f := newFixture(t)
	step := func(name string, change func(*Manifest), want ...string) {
		t.Helper()
		f.write("file", []byte(name))
		if m := f.backUp(name, change); name == "damaged" {
			f.damage(m)
		}
		f.must(f.prune(1))
		list, err := f.open().List(t.Context())
		if !slices.EqualFunc(list, want, func(m *Manifest, name string) bool { return m.Name == name }) {
			t.Fatalf("after %s: %v, want %v: %v", name, f.objects("backups/*/*"), want, err)
		}
	}
	plain := func(*Manifest) {}
	step("manual", func(m *Manifest) { m.Scheduled = false }, "manual")
	step("good", plain, "manual", "good")
	step("damaged", plain, "manual", "good", "damaged")
	step("torn", func(m *Manifest) { m.Consistency = volumeapi.Inconsistent }, "manual", "good", "damaged", "torn")
	step("better", plain, "manual", "better")

	before := f.objects("chunks/*/*/*")
	f.flip(f.objects("backups/*/better")[0])
	if err := f.prune(1); !errors.Is(err, ErrDamaged) || !slices.Equal(f.objects("chunks/*/*/*"), before) {
		t.Errorf("chunks were deleted although a manifest is unreadable: %v", err)
	}
	f.must(os.RemoveAll(f.objects("backups")[0]))
	if err := f.open().Collect(t.Context(), f.open().ID("manual")); err == nil || !slices.Equal(f.objects("chunks/*/*/*"), before) {
		t.Errorf("chunks were deleted although a manifest is absent: %v", err)
	}
}

// The files were written by the first release with this format, and must never change.
func TestVersion1(t *testing.T) {
	f := newFixture(t)
	f.must(os.CopyFS(f.dir, os.DirFS("testdata/version-1")))
	m, err := f.open().Get(t.Context(), "first")
	f.must(err)
	var patch, data bytes.Buffer
	f.must(f.open().Read(t.Context(), m.Patches[0], &patch))
	if f.must(tree.NewDecoder(&patch).CopyTo(tree.NewSplitEncoder(io.Discard, &data))); data.String() != "stored by version 1" {
		t.Errorf("got %q", &data)
	}
}

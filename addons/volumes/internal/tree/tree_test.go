package tree

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/treetest"
)

// pair is a tree and its copy.
type pair struct {
	testing.TB
	source, copy string
	listing      []byte
}

func newPair(t testing.TB) *pair { return &pair{TB: t, source: t.TempDir(), copy: t.TempDir()} }

func (p *pair) must(errs ...error) {
	p.Helper()
	if err := errors.Join(errs...); err != nil {
		p.Fatal(err)
	}
}

func decode(stream []byte) *Decoder { return NewDecoder(bytes.NewReader(stream)) }

// diff trusts the stamps of all earlier changes, so that tests need not wait for racyAge. It calls
// meanwhile during the pass.
func (p *pair) diff(meanwhile ...func()) []byte {
	p.Helper()
	var patch, listing bytes.Buffer
	d := &differ{Pass: Pass{Listing: NewEncoder(&listing), Patch: NewEncoder(&patch)}, trustedBefore: time.Now().UnixNano()}
	for now := new(unix.Timespec); now.Nano() <= d.trustedBefore; {
		p.must(unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, now))
	}
	if p.listing != nil {
		d.Base = decode(p.listing)
	}
	var others sync.WaitGroup
	defer others.Wait()
	for _, f := range meanwhile {
		others.Go(f)
	}
	p.must(d.run(p.Context(), p.source))
	p.listing = listing.Bytes()
	return patch.Bytes()
}

func (p *pair) sync() Stats {
	p.Helper()
	patch := p.diff()
	d := decode(patch)
	p.must(Apply(p.Context(), p.copy, d), Verify(p.Context(), p.copy, decode(patch)))
	treetest.Check(p, p.copy, treetest.Describe(p, p.source))
	return d.Stats
}

// applyUnsynced spares the many small cases the wait for a busy disk.
func applyUnsynced(root string, patch *Decoder) error {
	return write(root, func(w *writer) error { return patch.each(w.apply) })
}

func TestRandomChanges(t *testing.T) {
	for seed := range uint64(4) {
		t.Log("seed", seed)
		p, random := newPair(t), rand.New(rand.NewPCG(seed, 0))
		for range 20 {
			change := func() { treetest.Change(random, p.source, 60) }
			change()
			p.must(applyUnsynced(p.copy, decode(p.diff(change))))

			patch, limit := p.diff(), random.Int64N(10)
			interrupted := decode(patch)
			interrupted.Check = func(s Stats) error {
				if s.Entries > limit {
					return io.ErrClosedPipe
				}
				return nil
			}
			_ = applyUnsynced(p.copy, interrupted)
			p.must(applyUnsynced(p.copy, decode(patch)))
			treetest.Check(t, p.copy, treetest.Describe(t, p.source))
		}
	}
}

func TestOnlyChangedBlocksAreSentAndHolesStay(t *testing.T) {
	p := newPair(t)
	p.source, p.copy = p.source+"/image", p.copy+"/image"
	p.must(os.WriteFile(p.source, treetest.Noise(1, 3<<20), 0o600), os.Truncate(p.source, 32<<20), os.WriteFile(p.copy, treetest.Noise(2, 4<<20), 0o600))
	p.sync()
	if s := p.sync(); s.Entries != 0 {
		t.Errorf("without a change: %+v", s)
	}
	f, err := os.OpenFile(p.source, os.O_WRONLY, 0)
	p.must(err)
	_, err = f.WriteAt([]byte("x"), 12345)
	p.must(err, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 1<<20, 2<<20), f.Close())
	if s := p.sync(); s.Bytes > blockBytes+200 {
		t.Errorf("for one byte: %+v", s)
	}
	if usage, err := Measure(t.Context(), p.copy); err != nil || usage.Bytes > 1100<<10 {
		t.Errorf("1 MiB takes %+v: %v", usage, err)
	}
}

func TestListingOfACopyRepairsIt(t *testing.T) {
	p := newPair(t)
	p.must(os.WriteFile(p.source+"/file", treetest.Noise(1, 2<<20), 0o600))
	patch := p.diff()
	damaged := treetest.Noise(1, 2<<20)
	damaged[77]++
	p.must(os.WriteFile(p.copy+"/file", damaged, 0o644))
	if err := Verify(t.Context(), p.copy, decode(patch)); err == nil {
		t.Error("Verify accepts other data")
	}
	treetest.Change(rand.New(rand.NewPCG(1, 1)), p.copy, 200)
	var listing bytes.Buffer
	p.must(List(t.Context(), p.copy, NewEncoder(&listing)))
	p.listing = listing.Bytes()
	if s := p.sync(); s.Bytes > 2*blockBytes {
		t.Errorf("the repair took %+v", s)
	}
}

func TestRenameOnAFullDisk(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	p := newPair(t)
	p.must(unix.Mount("tmpfs", p.copy, "tmpfs", 0, "size=3m"), os.WriteFile(p.source+"/z", treetest.Noise(1, 2<<20), 0o600))
	defer func() { p.must(unix.Unmount(p.copy, unix.MNT_DETACH)) }()
	p.sync()
	p.must(os.Rename(p.source+"/z", p.source+"/a"))
	patch := p.diff()
	if err := Apply(t.Context(), p.copy, decode(patch)); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v", err)
	}
	p.must(MakeRoom(t.Context(), p.copy, decode(patch)), Apply(t.Context(), p.copy, decode(patch)))
	treetest.Check(t, p.copy, treetest.Describe(t, p.source))
}

// No patch changes, or links to, a file beside the copy. The seeds are the known tricks.
func FuzzApply(f *testing.F) {
	add := func(e entry) record {
		e.uid, e.gid, e.size, e.mode = int64(os.Getuid()), int64(os.Getgid()), 1, e.mode|0o777
		return record{typ: entryRecord, entry: e}
	}
	const dir, regular = unix.S_IFDIR, unix.S_IFREG
	toDir := add(entry{path: "l", mode: unix.S_IFLNK, target: "../other", fresh: true})
	toFile := add(entry{path: "l", mode: unix.S_IFLNK, target: "../other/file", fresh: true})
	data := record{typ: dataRecord, length: 1, bytes: []byte("x")}
	for _, records := range [][]record{
		{add(entry{path: "..", mode: dir}), add(entry{path: "../other", mode: dir, fresh: true})},
		{{typ: removeRecord, entry: entry{path: "../other"}}},
		{{typ: removeRecord, entry: entry{path: "."}}},
		{toDir, add(entry{path: "l/file", mode: regular}), data},
		{toDir, add(entry{path: "l", mode: dir})},
		{toFile, add(entry{path: "l", mode: regular}), data},
		{toFile, add(entry{path: "l", mode: unix.S_IFIFO})},
		{toFile, add(entry{path: "m", mode: regular, firstName: "l"}), data},
		{toDir, add(entry{path: "m", mode: regular, firstName: "l/file"}), add(entry{path: "m", mode: regular}), data},
		{add(entry{path: "m", mode: regular, firstName: "../other/file"}), add(entry{path: "m", mode: regular}), data},
	} {
		var stream bytes.Buffer
		e := NewSplitEncoder(&stream, io.Discard)
		for _, r := range append(append([]record{add(entry{path: ".", mode: dir})}, records...), record{typ: endRecord}) {
			if err := e.write(r); err != nil {
				f.Fatal(err)
			}
		}
		f.Add(stream.Bytes())
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		p := newPair(t)
		root, other := p.copy+"/root", p.copy+"/other"
		p.must(os.Mkdir(root, 0o700), os.Mkdir(other, 0o700), os.WriteFile(other+"/file", []byte("secret"), 0o600))
		before := treetest.Describe(t, other)
		open := func() *Decoder {
			return &Decoder{records: bufio.NewReader(bytes.NewReader(stream)), data: bytes.NewReader(stream)}
		}
		_ = applyUnsynced(root, open())
		_ = Diff(t.Context(), other, Pass{Base: open(), Listing: NewEncoder(io.Discard), Patch: NewEncoder(io.Discard), Quiet: true})
		treetest.Check(t, other, before)
		_, err := os.Stat(root)
		p.must(err)
	})
}

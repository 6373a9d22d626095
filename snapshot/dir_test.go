package snapshot

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

const dir = "member/snapshots"

func mustOpenDir(t *testing.T, fs vfs.FS, keep int) *Dir {
	t.Helper()
	d, err := OpenDir(Config{FS: fs, Dir: dir, Keep: keep})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// create creates the snapshot at an index, with content that identifies the index.
func create(d *Dir, index uint64) (Info, error) {
	return d.Create(Meta{Index: index, Term: 1}, func(w io.Writer) error {
		_, err := fmt.Fprint(w, "state at ", index)
		return err
	})
}

func mustCreate(t *testing.T, d *Dir, index uint64) Info {
	t.Helper()
	info, err := create(d, index)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// content reads all snapshots, the newest first.
func content(t *testing.T, d *Dir) string {
	t.Helper()
	infos, err := d.List()
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, info := range infos {
		r, file, err := d.Open(info)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprint("state at ", info.Index); string(b) != want {
			t.Errorf("%s holds %q, want %q", info.Path, b, want)
		}
		all = append(all, fmt.Sprint(info.Index))
	}
	return strings.Join(all, " ")
}

func TestDirKeepsTheNewest(t *testing.T) {
	d := mustOpenDir(t, vfs.NewMem(), 2)
	for _, index := range []uint64{5, 20, 300} {
		info := mustCreate(t, d, index)
		if again, err := Verify(d.cfg.FS, info.Path); err != nil || again.Hash != info.Hash || again.Bytes != info.Bytes {
			t.Errorf("created %+v, verified %+v, %v", info, again, err)
		}
	}
	if got := content(t, d); got != "300 20" {
		t.Errorf("kept %s", got)
	}
	mustCreate(t, d, 300)
	if got := content(t, d); got != "300 20" {
		t.Errorf("after a second one at the same entry: %s", got)
	}
}

func TestFailedWriteLeavesNothing(t *testing.T) {
	d := mustOpenDir(t, vfs.NewMem(), 2)
	mustCreate(t, d, 1)
	failure := errors.New("the store is gone")
	_, err := d.Create(Meta{Index: 2}, func(w io.Writer) error {
		_, err := io.WriteString(w, "half")
		return errors.Join(err, failure)
	})
	if !errors.Is(err, failure) {
		t.Errorf("error %v", err)
	}
	names, err := d.cfg.FS.List(dir)
	if err != nil || len(names) != 1 {
		t.Errorf("the directory holds %q, %v", names, err)
	}
}

// On a real disk a large snapshot goes there while it is written, and is read back from there.
func TestRealDisk(t *testing.T) {
	d, err := OpenDir(Config{Dir: t.TempDir() + "/member/snapshots"})
	if err != nil {
		t.Fatal(err)
	}
	piece := strings.Repeat("0123456789abcdef", 4<<10)
	info, err := d.Create(meta, func(w io.Writer) error {
		for range 2 * flushBytes / len(piece) {
			if _, err := io.WriteString(w, piece); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || info.Bytes < 2*flushBytes {
		t.Fatalf("%+v, %v", info, err)
	}
	infos, err := d.List()
	if err != nil || len(infos) != 1 || !infos[0].Time.Equal(meta.Time) || infos[0].Bytes != info.Bytes {
		t.Errorf("listed %+v, %v", infos, err)
	}
}

func TestReceive(t *testing.T) {
	from, to := mustOpenDir(t, vfs.NewMem(), 1), mustOpenDir(t, vfs.NewMem(), 1)
	sent := mustCreate(t, from, 42)
	file, err := from.cfg.FS.Open(sent.Path)
	if err != nil {
		t.Fatal(err)
	}
	received, err := to.Receive(file)
	if err != nil || received.Hash != sent.Hash || received.Bytes != sent.Bytes {
		t.Fatalf("sent %+v, received %+v, %v", sent, received, err)
	}
	if got := content(t, to); got != "42" {
		t.Errorf("the receiver has %s", got)
	}

	if _, err := to.Receive(strings.NewReader(string(encode(t, Meta{Index: 50}, "state at 50")[:100]))); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("received half a snapshot: %v", err)
	}
	if got := content(t, to); got != "42" {
		t.Errorf("after half a snapshot the receiver has %s", got)
	}
}

func TestDamagedFile(t *testing.T) {
	d := mustOpenDir(t, vfs.NewMem(), 3)
	mustCreate(t, d, 1)
	header, body := mustCreate(t, d, 2), mustCreate(t, d, 3)
	damage := func(info Info, offset int64) {
		file, err := d.cfg.FS.OpenReadWrite(info.Path, diskCategory)
		if err == nil {
			_, err = file.WriteAt([]byte{0xff}, offset)
		}
		if err = errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
	}
	damage(header, 20)
	damage(body, body.Bytes-30)
	infos, err := d.List()
	if err != nil || len(infos) != 2 || infos[0].Index != 3 || infos[1].Index != 1 {
		t.Errorf("listed %+v, %v", infos, err)
	}
	for _, info := range []Info{header, body} {
		var corrupt *CorruptError
		if _, err := Verify(d.cfg.FS, info.Path); !errors.As(err, &corrupt) || corrupt.File != info.Path {
			t.Errorf("%s: %v", info.Path, err)
		}
	}
	appended := mustCreate(t, d, 4)
	damage(appended, appended.Bytes)
	if _, err := Verify(d.cfg.FS, appended.Path); err == nil {
		t.Error("a byte behind the end was not noticed")
	}
}

// A truncated or unreadable file counts as damaged, like one with a wrong checksum.
func TestUnreadable(t *testing.T) {
	mem := vfs.NewMem()
	info := mustCreate(t, mustOpenDir(t, mem, 2), 1)
	broken := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileRead {
			return syscall.EIO
		}
		return nil
	}))
	file, err := mem.Open(info.Path)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := io.ReadAll(file)
	short, createErr := mem.Create("short", diskCategory)
	if err := errors.Join(err, createErr, file.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := short.Write(whole[:len(whole)-1]); err != nil {
		t.Fatal(err)
	}
	for path, fs := range map[string]vfs.FS{info.Path: broken, "short": mem} {
		var corrupt *CorruptError
		if _, err := Verify(fs, path); !errors.As(err, &corrupt) || corrupt.File != path {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// Each disk operation of Create fails once, together with a power cut. Whichever unsynced data
// survives, the old snapshots and possibly the new one are intact.
func TestCrashAtEveryOperation(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for n := int32(0); ; n++ {
		mem := vfs.NewCrashableMem()
		for index := range uint64(2) {
			mustCreate(t, mustOpenDir(t, mem, 2), index+1)
		}
		injector := errorfs.OnIndex(n)
		d, err := OpenDir(Config{FS: errorfs.Wrap(mem, injector), Dir: dir, Keep: 2})
		if err == nil {
			_, err = create(d, 3)
		}
		if err != nil && !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("operation %d: %v", n, err)
		}
		for _, survive := range []int{0, 50, 100} {
			clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survive, RNG: rng})
			d := mustOpenDir(t, clone, 2)
			got := content(t, d)
			ok := got == "3 2" || got == "3 2 1" || err != nil && got == "2 1"
			if !ok {
				t.Errorf("operation %d failed (%v), %d%% of the unsynced data survived: the snapshots are %q", n, err, survive, got)
			}
			mustCreate(t, d, 4)
		}
		// After a process crash, the state that the next process sees must be durable.
		seen := content(t, mustOpenDir(t, mem, 2))
		if got := content(t, mustOpenDir(t, mem.CrashClone(vfs.CrashCloneCfg{}), 2)); got != seen && got != seen+" 1" {
			t.Errorf("operation %d failed (%v), the process died, the next one saw %q and after a power cut %q", n, err, seen, got)
		}
		if injector.Load() >= 0 {
			if n < 10 {
				t.Errorf("only %d operations", n)
			}
			return
		}
	}
}

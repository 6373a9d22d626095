package tree

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// racyAge is how long before a pass a file must have last changed for its stamp to be trusted. A
// write sets the change time first, from a coarse clock, and stores its data afterwards. Git treats
// its index in the same way.
const racyAge = 2 * time.Second

// Pass is the input and output of [Diff].
type Pass struct {
	Base    *Decoder // the listing of what the copy has; nil if that is nothing
	Listing *Encoder
	Patch   *Encoder
	// Quiet means that the tree is frozen, or that nobody has it mounted.
	Quiet bool
}

// Diff compares a tree with a listing. It reads only the files whose stamps have changed.
func Diff(ctx context.Context, root string, p Pass) error {
	d := &differ{Pass: p, trustedBefore: time.Now().Add(-racyAge).UnixNano()}
	if !p.Quiet {
		// A write through mmap sets the change time only if its page was clean.
		if err := Sync(root); err != nil {
			return err
		}
	}
	return d.run(ctx, root)
}

// List reads a whole copy from its disk and writes its listing, without stamps. A [Diff] against that
// compares every block and sends all metadata, so it verifies and repairs the copy.
func List(ctx context.Context, root string, listing *Encoder) error {
	if err := Sync(root); err != nil {
		return err
	}
	return (&differ{Pass: Pass{Listing: listing}}).run(ctx, root)
}

// differ merges a walk with the base, which has the same order.
type differ struct {
	Pass
	describer
	trustedBefore int64
	old           record // the next one of the base
	// unsent are the unchanged directories above the current file. They are sent with the first change
	// below them, because applying that alters their times.
	unsent  []entry
	total   int64
	segment [segmentBytes]byte
}

func (d *differ) run(ctx context.Context, root string) error {
	d.old.typ = endRecord
	if d.Base != nil {
		if err := d.advance(); err != nil {
			return err
		}
	}
	if err := walkSorted(ctx, root, func(f *file) error { return d.visit(ctx, f) }); err != nil {
		return err
	}
	if err := d.removeBefore(""); err != nil {
		return err
	}
	end := record{typ: endRecord, length: d.total}
	if err := d.Listing.write(end); err != nil || d.Patch == nil {
		return err
	}
	return d.Patch.write(end)
}

func (d *differ) advance() (err error) {
	d.old, err = d.Base.next()
	return err
}

func (d *differ) visit(ctx context.Context, f *file) error {
	if err := d.removeBefore(f.path); err != nil {
		return err
	}
	e, err := d.describe(f)
	if err != nil {
		return err
	}
	listed := entry{path: e.path, mode: e.mode, size: e.size, device: e.device, target: e.target, firstName: e.firstName}
	if changed := f.stat.Ctim.Nano(); changed < d.trustedBefore {
		listed.stamp = stamp{int64(f.stat.Ino), changed}
	}
	old, known := d.old.entry, d.old.typ == entryRecord && d.old.path == e.path
	e.fresh = !known || old.kind() != e.kind() || old.device != e.device || old.target != e.target || old.firstName != e.firstName
	changed := e.fresh || listed.stamp == stamp{} || listed.stamp != old.stamp || old.size != e.size

	// All that can find the file gone comes before the first record about it.
	if changed || e.kind() == unix.S_IFDIR {
		if e.attributes, err = d.attributes(f); err != nil {
			return err
		}
	}
	var content *os.File
	if changed && e.hasContent() {
		if content, err = f.open(); err != nil {
			return err
		}
		defer content.Close()
	}
	if err := d.remember(f, maxNameBytes); err != nil {
		return err
	}
	if known && e.fresh {
		err = d.skip(e.path)
	} else if known {
		err = d.advance()
	}
	if err := cmp.Or(err, d.Listing.write(record{typ: entryRecord, entry: listed})); err != nil {
		return err
	}
	if changed {
		err = d.send(record{typ: entryRecord, entry: e})
	} else if e.kind() == unix.S_IFDIR {
		d.unsent = append(d.above(e.path), e)
	}
	if err != nil || !e.hasContent() {
		return err
	}
	d.total += min(e.size, f.stat.Blocks*512)
	if changed {
		return d.compare(ctx, content, e.size)
	}
	for d.old.typ == hashesRecord && err == nil {
		err = cmp.Or(d.Listing.write(d.old), d.advance())
	}
	return err
}

// removeBefore removes the entries of the base that the walk has passed: all, if path is empty.
func (d *differ) removeBefore(path string) error {
	for d.old.typ != endRecord {
		switch gone := d.old.path; {
		case d.old.typ != entryRecord:
			return ErrMalformed
		case path != "" && comparePaths(gone, path) >= 0:
			return nil
		case gone == ".":
			return fs.ErrNotExist
		default:
			if err := cmp.Or(d.send(record{typ: removeRecord, entry: entry{path: gone}}), d.skip(gone)); err != nil {
				return err
			}
		}
	}
	return nil
}

// skip passes over the next entry of the base, and all that it holds.
func (d *differ) skip(path string) error {
	for {
		if err := d.advance(); err != nil || d.old.typ != hashesRecord && !(d.old.typ == entryRecord && isBelow(d.old.path, path)) {
			return err
		}
	}
}

func (d *differ) send(r record) error {
	if d.Patch == nil {
		return nil
	}
	for _, dir := range d.above(r.path) {
		if err := d.Patch.write(record{typ: entryRecord, entry: dir}); err != nil {
			return err
		}
	}
	d.unsent = d.unsent[:0]
	return d.Patch.write(r)
}

// above returns the unsent directories that contain path.
func (d *differ) above(path string) []entry {
	n := len(d.unsent)
	for n > 0 && !isBelow(path, d.unsent[n-1].path) {
		n--
	}
	return d.unsent[:n]
}

func isBelow(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return dir == "." || ok && strings.HasPrefix(rest, "/")
}

// comparePaths orders paths as a walk finds them: "a/b" comes before "a.txt".
func comparePaths(a, b string) int {
	if a == b {
		return 0
	}
	key := func(path string) string {
		if path == "." {
			return ""
		}
		return strings.ReplaceAll(path, "/", "\x00")
	}
	return cmp.Compare(key(a), key(b))
}

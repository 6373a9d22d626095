package store

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// A checkpoint is a copy of the index on disk, as of some revision. With it, Open replays only the
// history after that revision. Reading a checkpoint takes a tenth of the bytes of the history, and
// no values.
//
// It is only an optimization: a missing or damaged checkpoint costs startup time and nothing else.
// It is stored in its database's directory, so that the two are created and removed together.
// docs/reference/format/store.md describes the format.
//
// A tombstone that is newer than the checkpoint must stay in the history, or the deleted key would
// reappear at the next start. So the sweeper deletes nothing until the checkpoint is at or after
// the floor, or there is none.
const (
	checkpointName  = "index"
	checkpointMagic = "xebecix\x01" // the last byte is the format version
)

const (
	// checkpointChanges is the minimum number of changes between two periodic checkpoints, and so
	// the history that the next start of a small store may have to replay.
	checkpointChanges = 250_000
	// checkpointAtClose is the number of unsaved changes from which Close writes a checkpoint.
	// Fewer are replayed in negligible time.
	checkpointAtClose = 20_000
)

// checkpointDue reports whether this many changes since the last checkpoint justify a new one. They
// must be at least as many as the versions in the last checkpoint, or a store that is never
// compacted would spend a growing share of its time on checkpoints.
func (v *view) checkpointDue(changes int) bool {
	return changes >= max(checkpointChanges, v.keys.Len(), int(v.db.versions.Load()))
}

// saveIndex writes a checkpoint of the current index. If that fails, it removes the old checkpoint
// too.
func (s *Store) saveIndex() error {
	v, err := s.acquire()
	if err != nil {
		return nil // closed
	}
	defer v.db.release()
	s.unsaved.Store(0)
	if err := v.saveIndex(s.failed); err != nil {
		s.log.Warn("the index's checkpoint cannot be written; the next start will take longer", "err", err)
		return v.db.dropIndex()
	}
	return nil
}

func (v *view) saveIndex(failed <-chan struct{}) error {
	disk, path := v.db.fs, v.db.indexPath()
	unfinished := path + ".new"
	file, err := disk.Create(unfinished, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	versions, err := writeIndex(file, v.keys, v.revision)
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, disk.Remove(unfinished))
	}
	// A compaction in the meantime may have removed versions from the index. Flush first, so that a
	// crash cannot roll the database back to a state in which they are still readable.
	if err := v.db.flush(failed); err != nil {
		return err
	}
	if err := errors.Join(disk.Rename(unfinished, path), syncDir(disk, v.db.path)); err != nil {
		return err
	}
	v.db.indexed = v.revision
	v.db.versions.Store(versions)
	return nil
}

func (d *database) indexPath() string { return d.fs.PathJoin(d.path, checkpointName) }

// dropIndex durably removes the checkpoint.
func (d *database) dropIndex() error {
	d.indexed = 0
	if err := d.fs.Remove(d.indexPath()); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return syncDir(d.fs, d.path)
}

// indexBlock is the approximate size of a checkpoint block. Each block has its own checksum.
const indexBlock = 64 << 10

// blockHeader is the size of a block's length and checksum. In the final header the length is 0,
// and the number of keys replaces the checksum.
const blockHeader = 4 + 4

// writeIndex writes a checkpoint and returns the number of versions in it.
func writeIndex(w io.Writer, keys index.View, rev kv.Revision) (written int64, _ error) {
	out := bufio.NewWriterSize(w, 256<<10)
	out.WriteString(checkpointMagic) // a bufio.Writer keeps its first error for Flush
	var last []byte
	block := binary.AppendUvarint(make([]byte, blockHeader, indexBlock+4<<10), uint64(rev))
	total := uint32(0)
	finish := func() {
		binary.BigEndian.PutUint32(block, uint32(len(block)-blockHeader))
		binary.BigEndian.PutUint32(block[4:], crc32.Checksum(block[blockHeader:], castagnoli))
		out.Write(block)
		block, last = block[:blockHeader], nil
	}
	finish()
	var versions []*index.Version
	for newest := range keys.Newest() {
		versions = slices.AppendSeq(versions[:0], newest.Versions(rev))
		if len(versions) == 0 {
			continue // created after rev, or overwritten and compacted concurrently
		}
		total++
		written += int64(len(versions))
		block = appendVersions(block, last, versions)
		last = newest.Key()
		if len(block) >= indexBlock {
			finish()
		}
	}
	if len(block) > blockHeader {
		finish()
	}
	binary.BigEndian.PutUint32(block[:4], 0)
	binary.BigEndian.PutUint32(block[4:blockHeader], total)
	out.Write(block[:blockHeader])
	return written, out.Flush()
}

// appendVersions encodes a key and its versions. The key is prefix-compressed against last, the
// previous key in the block.
func appendVersions(dst, last []byte, versions []*index.Version) []byte {
	key := versions[0].Key()
	shared := 0
	for shared < min(len(last), len(key)) && last[shared] == key[shared] {
		shared++
	}
	dst = binary.AppendUvarint(dst, uint64(shared))
	dst = binary.AppendUvarint(dst, uint64(len(key)-shared))
	dst = append(dst, key[shared:]...)
	for _, version := range versions {
		v := version.Change()
		for _, field := range [...]uint64{uint64(v.Main), uint64(v.Sub), uint64(v.Size), uint64(v.Create), uint64(v.Number), uint64(v.Lease)} {
			dst = binary.AppendUvarint(dst, field)
		}
	}
	return append(dst, 0) // no version has revision 0
}

// readCheckpoint returns the index from the database's checkpoint, and the checkpoint's revision.
// Both are zero if there is no checkpoint.
func readCheckpoint(db *database) (index.Tree, kv.Revision, error) {
	file, err := db.fs.Open(db.indexPath(), vfs.SequentialReadsOption)
	if errors.Is(err, fs.ErrNotExist) {
		return index.Tree{}, 0, nil
	}
	if err != nil {
		return index.Tree{}, 0, err
	}
	defer file.Close()
	return readIndex(file)
}

func readIndex(r io.Reader) (index.Tree, kv.Revision, error) {
	in := indexReader{Reader: bufio.NewReaderSize(r, 256<<10)}
	fail := func(err error) (index.Tree, kv.Revision, error) { return index.Tree{}, 0, err }
	magic := make([]byte, len(checkpointMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != checkpointMagic {
		return fail(fmt.Errorf("%w: unknown header %q", errDamaged, magic))
	}
	first, _, err := in.next()
	if err != nil {
		return fail(err)
	}
	head := fields{rest: first}
	rev := kv.Revision(head.next())
	var b index.Builder
	for keys := uint32(0); ; {
		block, total, err := in.next()
		if err != nil {
			return fail(err)
		}
		if block == nil {
			if total != keys {
				return fail(fmt.Errorf("%w: %d keys instead of %d", errDamaged, keys, total))
			}
			return b.Tree(), rev, nil
		}
		n, err := addBlock(&b, block)
		if err != nil {
			return fail(err)
		}
		keys += n
	}
}

type indexReader struct {
	*bufio.Reader
	block []byte
}

// next returns the next block, which is valid until the next call. At the end it returns nil and
// the number of keys.
func (r *indexReader) next() (block []byte, total uint32, err error) {
	var header [blockHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, 0, fmt.Errorf("%w: ends early: %w", errDamaged, err)
	}
	size, sum := binary.BigEndian.Uint32(header[:]), binary.BigEndian.Uint32(header[4:])
	if size == 0 {
		return nil, sum, nil
	}
	if size > maxSnapshotField {
		return nil, 0, fmt.Errorf("%w: a block of %d bytes", errDamaged, size)
	}
	if uint32(cap(r.block)) < size {
		r.block = make([]byte, size)
	}
	r.block = r.block[:size]
	if _, err := io.ReadFull(r, r.block); err != nil {
		return nil, 0, fmt.Errorf("%w: ends early: %w", errDamaged, err)
	}
	if crc32.Checksum(r.block, castagnoli) != sum {
		return nil, 0, fmt.Errorf("%w: wrong checksum", errDamaged)
	}
	return r.block, 0, nil
}

// addBlock adds the keys of a block to the builder and returns their number.
func addBlock(b *index.Builder, block []byte) (keys uint32, err error) {
	var key []byte
	var changes []index.Change
	for f := (fields{rest: block}); len(f.rest) > 0; keys++ {
		shared, size := f.next(), f.next()
		if f.short || shared > uint64(len(key)) || size > uint64(len(f.rest)) {
			return keys, fmt.Errorf("%w: a key that ends early", errDamaged)
		}
		suffix := f.rest[:size]
		if keys > 0 && bytes.Compare(suffix, key[shared:]) <= 0 {
			return keys, fmt.Errorf("%w: %q is out of order", errDamaged, suffix)
		}
		key = append(key[:shared], suffix...)
		f.rest = f.rest[size:]
		changes = changes[:0]
		for main := f.next(); main > 0; main = f.next() {
			changes = append(changes, index.Change{
				Revision: index.Revision{Main: kv.Revision(main), Sub: uint32(f.next())},
				Size:     uint32(f.next()), Create: kv.Revision(f.next()), Number: int64(f.next()), Lease: kv.LeaseID(f.next()),
			})
		}
		if f.short || len(changes) == 0 {
			return keys, fmt.Errorf("%w: the versions of %q end early", errDamaged, key)
		}
		b.Add(key, changes)
	}
	return keys, nil
}

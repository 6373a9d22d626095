package tree

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"slices"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// segmentHashes has XXH3-128 of each block, as rsync uses it. A block of zeros has zeros instead, so
// it equals a hole, and a segment that a listing leaves out.
type segmentHashes [segmentBytes / blockBytes * hashBytes]byte

func (h *segmentHashes) of(block int) []byte { return h[block*hashBytes:][:hashBytes] }

var zeros [segmentBytes]byte

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }

// compare sends the blocks of a file that differ from the base. It visits the segments that have
// data now, or had some then.
func (d *differ) compare(ctx context.Context, f *os.File, size int64) error {
	if d.Patch == nil || f.Name() == "." { // A loop device writes past the cache of its image.
		forget(f)
	}
	var next int64 // the first segment that is not done
	catchUp := func(offset int64) (err error) {
		for d.old.typ == hashesRecord && d.old.offset < offset && err == nil {
			err = cmp.Or(ctx.Err(), d.compareSegment(f, d.old.offset, size))
		}
		return err
	}
	err := eachExtent(ctx, f, size, func(x extent) error {
		for next = max(next, x.start-x.start%segmentBytes); next < min(x.start+x.length, size); next += segmentBytes {
			if err := catchUp(next); err != nil {
				return err
			}
			if err := d.compareSegment(f, next, size); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = catchUp(size)
	}
	for d.old.typ == hashesRecord && err == nil { // The entry's size cuts these off.
		err = d.advance()
	}
	return err
}

func (d *differ) compareSegment(f *os.File, offset, size int64) error {
	var was, is segmentHashes
	if d.old.typ == hashesRecord && d.old.offset == offset {
		copy(was[:], d.old.bytes)
		if err := d.advance(); err != nil {
			return err
		}
	}
	data := d.segment[:min(segmentBytes, size-offset)]
	n, err := f.ReadAt(data, offset)
	if err != nil && err != io.EOF {
		return err
	}
	clear(data[n:]) // The file has shrunk, which the next pass will see.

	var blocks int
	run := record{offset: offset} // adjacent blocks that need the same record, or none
	flush := func() error {
		if run.typ == 0 {
			return nil
		}
		run.bytes = data[run.offset-offset:][:run.length]
		return d.send(run)
	}
	for block := range slices.Chunk(data, blockBytes) {
		var typ byte = zeroRecord
		if !isZero(block) {
			sum := xxh3.Hash128(block).Bytes()
			copy(is.of(blocks), sum[:])
			typ = dataRecord
		}
		if bytes.Equal(is.of(blocks), was.of(blocks)) {
			typ = 0
		}
		if typ != run.typ {
			if err := flush(); err != nil {
				return err
			}
			run = record{typ: typ, offset: run.offset + run.length}
		}
		run.length += int64(len(block))
		blocks++
	}
	if err := flush(); err != nil || isZero(is[:]) {
		return err
	}
	return d.Listing.write(record{typ: hashesRecord, offset: offset, bytes: append(d.buffer[:0], is[:blocks*hashBytes]...)})
}

// forget drops a synced file from the page cache, if the kernel agrees.
func forget(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

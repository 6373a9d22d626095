package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"syscall"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Meta describes a snapshot: the state after the raft entry at Index was applied.
type Meta struct {
	Index, Term uint64
	Revision    int64
	ConfState   []byte // the membership at Index: a marshalled raftpb.ConfState
	ClusterID   uint64
	Time        time.Time // when it was taken, in UTC
}

// The stream is a header, blocks, and a trailer, which is a block of length zero followed by the
// totals.
const (
	magic         = "xebecsnp"
	version       = 1
	headerBytes   = 16 // magic, version, length of the meta data
	metaBytes     = 44 // the meta data without the conf state, with its checksum
	blockBytes    = 256 << 10
	trailerBytes  = 20 // length, hash, crc
	maxMetaBytes  = 1 << 20
	maxBlockBytes = 1 << 20 // the largest block that a reader accepts
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CorruptError reports that a snapshot is damaged.
type CorruptError struct {
	File   string // empty for a stream that is not a file
	Offset int64
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("snapshot %sis corrupt at offset %d: %s", place(e.File), e.Offset, e.Reason)
}

// place formats an optional file name for an error message.
func place(file string) string {
	if file == "" {
		return ""
	}
	return file + " "
}

// Writer encodes a snapshot's content as a stream. It buffers one block, so small writes are cheap.
type Writer struct {
	w      io.Writer
	block  []byte // space for the block's header, then content
	hash   *xxhash.Digest
	length int64
	err    error
}

const blockHeaderBytes = 8 // length, crc

// NewWriter writes the header to w.
func NewWriter(w io.Writer, m Meta) (*Writer, error) {
	if len(m.ConfState) > maxMetaBytes-metaBytes {
		return nil, fmt.Errorf("write snapshot: a conf state of %d bytes is too long", len(m.ConfState))
	}
	header := appendHeader(nil, m)
	if _, err := w.Write(header); err != nil {
		return nil, fmt.Errorf("write snapshot: %w", err)
	}
	out := &Writer{w: w, block: make([]byte, blockHeaderBytes, blockHeaderBytes+blockBytes), hash: xxhash.New()}
	_, _ = out.hash.Write(header) // never fails
	return out, nil
}

// Write adds to the content.
func (w *Writer) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 && w.err == nil {
		n := min(len(p), cap(w.block)-len(w.block))
		w.block = append(w.block, p[:n]...)
		p, written = p[n:], written+n
		if len(w.block) == cap(w.block) {
			w.flush()
		}
	}
	return written, w.err
}

// Close writes the last block and the trailer, which marks the stream as complete. Do not call it
// if writing the content failed. It does not close the underlying writer.
func (w *Writer) Close() error {
	if w.err == nil && len(w.block) > blockHeaderBytes {
		w.flush()
	}
	if w.err != nil {
		return w.err
	}
	b := make([]byte, blockHeaderBytes, blockHeaderBytes+trailerBytes)
	b = binary.LittleEndian.AppendUint64(b, uint64(w.length))
	b = binary.LittleEndian.AppendUint64(b, w.hash.Sum64())
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[blockHeaderBytes:], castagnoli))
	if _, err := w.w.Write(b); err != nil {
		w.err = fmt.Errorf("write snapshot: %w", err)
		return w.err
	}
	w.err = errClosed
	return nil
}

var errClosed = errors.New("the snapshot is complete already")

func (w *Writer) flush() {
	content := w.block[blockHeaderBytes:]
	binary.LittleEndian.PutUint32(w.block, uint32(len(content)))
	binary.LittleEndian.PutUint32(w.block[4:], crc32.Checksum(content, castagnoli))
	_, _ = w.hash.Write(content) // never fails
	w.length += int64(len(content))
	if _, err := w.w.Write(w.block); err != nil {
		w.err = fmt.Errorf("write snapshot: %w", err)
	}
	w.block = w.block[:blockHeaderBytes]
}

func appendHeader(b []byte, m Meta) []byte {
	b = append(b, magic...)
	b = binary.LittleEndian.AppendUint32(b, version)
	b = binary.LittleEndian.AppendUint32(b, uint32(metaBytes+len(m.ConfState)))
	b = binary.LittleEndian.AppendUint64(b, m.Index)
	b = binary.LittleEndian.AppendUint64(b, m.Term)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Revision))
	b = binary.LittleEndian.AppendUint64(b, m.ClusterID)
	var nanoseconds int64 // since 1970; 0 for the zero Time
	if !m.Time.IsZero() {
		nanoseconds = m.Time.UnixNano()
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(nanoseconds))
	b = append(b, m.ConfState...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Reader decodes a snapshot's content from a stream. It never reads beyond the end of the snapshot.
type Reader struct {
	r      io.Reader
	file   string // for error messages; empty if the stream is not a file
	meta   Meta
	block  []byte // the content of the current block
	rest   []byte // the part of block that has not been returned yet
	hash   *xxhash.Digest
	sum    uint64 // the hash, once the trailer was read
	length int64  // of the content so far
	offset int64  // in the stream
	err    error
}

// NewReader reads the header from r.
func NewReader(r io.Reader) (*Reader, error) { return newReader(r, "") }

func newReader(r io.Reader, file string) (*Reader, error) {
	in := &Reader{r: r, file: file, hash: xxhash.New()}
	if err := in.readHeader(); err != nil {
		return nil, err
	}
	return in, nil
}

// Meta returns the snapshot's metadata.
func (r *Reader) Meta() Meta { return r.meta }

// Read returns content that is verified block by block, and io.EOF once the whole snapshot is
// verified. A *CorruptError means that the snapshot is damaged. io.ErrUnexpectedEOF means that a
// stream other than a file was truncated.
func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.rest) == 0 {
		if r.err == nil {
			r.err = r.readBlock()
		}
		if r.err != nil {
			return 0, r.err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *Reader) readHeader() error {
	header := make([]byte, headerBytes, 256)
	if err := r.fill(header); err != nil {
		return err
	}
	if string(header[:8]) != magic {
		return r.corrupt(0, "this is not a snapshot")
	}
	if v := binary.LittleEndian.Uint32(header[8:]); v != version {
		return r.corrupt(8, fmt.Sprintf("format version %d, this program knows %d", v, version))
	}
	length := binary.LittleEndian.Uint32(header[12:])
	if length < metaBytes || length > maxMetaBytes {
		return r.corrupt(12, fmt.Sprintf("meta data of %d bytes", length))
	}
	header = append(header, make([]byte, length)...)
	if err := r.fill(header[headerBytes:]); err != nil {
		return err
	}
	body := len(header) - 4
	if crc32.Checksum(header[:body], castagnoli) != binary.LittleEndian.Uint32(header[body:]) {
		return r.corrupt(0, "the checksum of the header does not match")
	}
	_, _ = r.hash.Write(header) // never fails
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(header[headerBytes+8*i:]) }
	r.meta = Meta{Index: field(0), Term: field(1), Revision: int64(field(2)), ClusterID: field(3)}
	if nanoseconds := int64(field(4)); nanoseconds != 0 {
		r.meta.Time = time.Unix(0, nanoseconds).UTC()
	}
	if confState := header[headerBytes+metaBytes-4 : body]; len(confState) > 0 {
		r.meta.ConfState = confState
	}
	return nil
}

// readBlock reads the next block into rest. It returns io.EOF at a trailer that matches the
// content.
func (r *Reader) readBlock() error {
	start := r.offset
	var head [blockHeaderBytes]byte
	if err := r.fill(head[:]); err != nil {
		return err
	}
	length, sum := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:])
	if length == 0 {
		return r.readTrailer(start, sum)
	}
	if length > maxBlockBytes {
		return r.corrupt(start, fmt.Sprintf("a block of %d bytes", length))
	}
	if int(length) > cap(r.block) {
		r.block = make([]byte, length)
	}
	r.block = r.block[:length]
	if err := r.fill(r.block); err != nil {
		return err
	}
	if crc32.Checksum(r.block, castagnoli) != sum {
		return r.corrupt(start, "the checksum of a block does not match")
	}
	_, _ = r.hash.Write(r.block) // never fails
	r.length += int64(length)
	r.rest = r.block
	return nil
}

func (r *Reader) readTrailer(start int64, blockSum uint32) error {
	var b [trailerBytes]byte
	if err := r.fill(b[:]); err != nil {
		return err
	}
	if blockSum != 0 || crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return r.corrupt(start, "the checksum of the trailer does not match")
	}
	if length := int64(binary.LittleEndian.Uint64(b[:])); length != r.length {
		return r.corrupt(start, fmt.Sprintf("%d bytes of content were read, %d were written", r.length, length))
	}
	r.sum = r.hash.Sum64()
	if r.sum != binary.LittleEndian.Uint64(b[8:]) {
		return r.corrupt(start, "the blocks are not those that were written, or not in their order")
	}
	return io.EOF
}

// fill reads all of p.
func (r *Reader) fill(p []byte) error {
	n, err := io.ReadFull(r.r, p)
	r.offset += int64(n)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if r.file != "" && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO)) {
		return r.corrupt(r.offset, err.Error()) // files are complete before they are renamed
	}
	if err != nil {
		return fmt.Errorf("read snapshot %sat offset %d: %w", place(r.file), r.offset, err)
	}
	return nil
}

func (r *Reader) corrupt(offset int64, reason string) error {
	return &CorruptError{File: r.file, Offset: offset, Reason: reason}
}

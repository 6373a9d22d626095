package wal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	segmentSuffix = ".wal"
	// spareSuffix marks a file whose content is worthless: one to recycle, or one that is being made.
	spareSuffix = ".spare"

	diskCategory vfs.DiskWriteCategory = "xebec-wal"
)

func segmentName(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentSuffix) }
func spareName(number uint64) string   { return fmt.Sprintf("%016x%s", number, spareSuffix) }

// segmentNumber is the number in a segment's file name.
func segmentNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil
}

// segmentHeader stands at the beginning of every segment; docs/format/wal.md draws it. The first record follows it.
type segmentHeader struct {
	number uint64
	salt   uint64 // random: tells this segment's records from those of the file's former lives
	before int64  // where the records of the segment before end, 0 if there is none
}

const (
	segmentHeaderBytes = 48
	segmentMagic       = "xebecwal"
	segmentVersion     = 1
)

func (h segmentHeader) append(b []byte) []byte {
	start := len(b)
	b = append(b, segmentMagic...)
	b = binary.LittleEndian.AppendUint32(b, segmentVersion)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, h.number)
	b = binary.LittleEndian.AppendUint64(b, h.salt)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.before))
	b = binary.LittleEndian.AppendUint32(b, 0)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	if len(b) < segmentHeaderBytes || string(b[:8]) != segmentMagic {
		return segmentHeader{}, errors.New("not a segment of the log")
	}
	if crc32.Checksum(b[:44], castagnoli) != binary.LittleEndian.Uint32(b[44:]) {
		return segmentHeader{}, errors.New("the segment's header is damaged")
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != segmentVersion {
		return segmentHeader{}, fmt.Errorf("the segment has format version %d, this program knows %d", v, segmentVersion)
	}
	return segmentHeader{
		number: binary.LittleEndian.Uint64(b[16:]),
		salt:   binary.LittleEndian.Uint64(b[24:]),
		before: int64(binary.LittleEndian.Uint64(b[32:])),
	}, nil
}

// mark is what a record of the segment at offset begins with.
func (h segmentHeader) mark(offset int64) uint64 { return h.salt + uint64(offset) }

// newSegmentHeader draws the salt.
func newSegmentHeader(number uint64, before int64) segmentHeader {
	return segmentHeader{number: number, salt: rand.Uint64(), before: before}
}

// segmentReader reads the records of one segment.
type segmentReader struct {
	name   string
	file   vfs.File
	size   int64
	header segmentHeader
	offset int64 // of the next record
	buf    *bufio.Reader

	// Set by replay:
	last       []byte // the last record that was applied
	lastOffset int64
	end        damage // why there is no further one
}

// damage says why no record could be read. Only the caller knows whether that is an end, a torn write or a corruption.
type damage string

func (d damage) Error() string { return string(d) }

const noRecord damage = "no record begins here"

// readBytes are read from a segment at a time. A multiple of recordAlign.
const readBytes = 1 << 20

// openSegment opens a segment to read the records behind its header. A damaged header is a *CorruptError.
func openSegment(fs vfs.FS, dir string, number uint64) (*segmentReader, error) {
	name := fs.PathJoin(dir, segmentName(number))
	file, err := fs.Open(name, vfs.SequentialReadsOption)
	if err != nil {
		return nil, err
	}
	r := &segmentReader{name: name, file: file, offset: segmentHeaderBytes}
	if err := r.readHeader(number); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return r, nil
}

func (r *segmentReader) readHeader(number uint64) error {
	info, err := r.file.Stat()
	if err != nil {
		return err
	}
	r.size = info.Size()
	r.buf = bufio.NewReaderSize(io.NewSectionReader(r.file, 0, r.size), int(min(r.size, readBytes)))
	b := make([]byte, segmentHeaderBytes)
	if _, err := io.ReadFull(r.buf, b); err != nil && !atEnd(err) {
		return unreadable(r.name, 0, err)
	}
	r.header, err = decodeSegmentHeader(b)
	if err == nil && r.header.number != number {
		err = fmt.Errorf("the segment's header has the number %d", r.header.number)
	}
	if err != nil {
		return &CorruptError{File: r.name, Reason: err.Error()}
	}
	return nil
}

// next returns the next record, in memory of its own, and moves behind it. The error is a damage if there is no intact
// record; the offset stays then.
func (r *segmentReader) next() ([]byte, error) {
	head, err := r.buf.Peek(recordHeaderBytes)
	if err != nil {
		if atEnd(err) {
			return nil, noRecord
		}
		return nil, unreadable(r.name, r.offset, err)
	}
	if binary.LittleEndian.Uint64(head) != r.header.mark(r.offset) {
		return nil, noRecord
	}
	length := int64(binary.LittleEndian.Uint32(head[8:]))
	if length > min(maxPayloadBytes, r.size-r.offset-recordHeaderBytes) {
		return nil, damage("a record is longer than its segment")
	}
	record := make([]byte, recordHeaderBytes+length)
	if _, err := io.ReadFull(r.buf, record); err != nil {
		if atEnd(err) {
			return nil, damage("the file became shorter")
		}
		return nil, unreadable(r.name, r.offset, err)
	}
	if !intact(record) {
		return nil, damage("the checksum of a record does not match")
	}
	end := r.offset + int64(len(record))
	r.offset = aligned(end)
	if _, err := r.buf.Discard(int(r.offset - end)); err != nil && !atEnd(err) {
		return nil, unreadable(r.name, r.offset, err)
	}
	return record, nil
}

func (r *segmentReader) corrupt(reason string) *CorruptError {
	return &CorruptError{File: r.name, Offset: r.offset, Reason: reason}
}

// unreadable says why a read failed. What a disk cannot read any more is as lost as what has the wrong checksum.
func unreadable(file string, offset int64, err error) error {
	if errors.Is(err, syscall.EIO) {
		return &CorruptError{File: file, Offset: offset, Reason: err.Error()}
	}
	return fmt.Errorf("read %s at offset %d: %w", file, offset, err)
}

// findMark looks for the beginning of a record behind the place where next found none, and returns its offset or 0.
func (r *segmentReader) findMark() (int64, error) {
	chunk := make([]byte, min(r.size, readBytes))
	for offset := r.offset + recordAlign; offset < r.size; offset += readBytes {
		n, err := r.file.ReadAt(chunk[:min(int64(len(chunk)), r.size-offset)], offset)
		if err != nil && !atEnd(err) {
			return 0, unreadable(r.name, offset, err)
		}
		for i := 0; i+8 <= n; i += recordAlign {
			if at := offset + int64(i); binary.LittleEndian.Uint64(chunk[i:]) == r.header.mark(at) {
				return at, nil
			}
		}
	}
	return 0, nil
}

// segmentWriter appends to the newest segment.
type segmentWriter struct {
	file    vfs.File
	header  segmentHeader
	offset  int64 // of the next record
	size    int64 // of the file
	grow    int64 // the size grows in steps of this
	typical int64 // a moving average of the records' sizes
	empty   bool  // there is no record but the opening
}

// write seals the record, writes it in one call and syncs it. It returns the record's memory, which may have grown.
func (w *segmentWriter) write(record []byte, m *metrics) ([]byte, error) {
	seal(record, w.header.mark(w.offset))
	record, err := w.writeRaw(record, m)
	w.empty = false
	return record, err
}

// writeRaw writes b where the next record goes, and syncs it.
//
// A file that is not recycled has blocks but no size yet. Were every record to move the end of the file, every fdatasync
// would wait for the file system's journal too; so a record that does is followed by zeros up to the next step. On ext4 the
// median sync of 1 KB took 0.15 ms instead of 0.19 ms, as in a recycled file. Among large records there are no zeros, also behind a small one: few
// would fit in, and the disk would write all that it gets twice.
func (w *segmentWriter) writeRaw(b []byte, m *metrics) ([]byte, error) {
	end := w.offset + int64(len(b))
	w.typical += (int64(len(b)) - w.typical) / 8
	if end > w.size {
		w.size = end
		if max(int64(len(b)), w.typical) < w.grow/8 {
			w.size = (end + w.grow - 1) / w.grow * w.grow
			b = append(b, make([]byte, w.size-end)...)
		}
	}
	began := time.Now()
	if _, err := w.file.WriteAt(b, w.offset); err != nil {
		return b, err
	}
	written := time.Now()
	if err := w.file.SyncData(); err != nil {
		return b, err
	}
	m.writeSeconds.Observe(written.Sub(began).Seconds())
	m.syncSeconds.Observe(time.Since(written).Seconds())
	m.writtenBytes.Add(float64(len(b)))
	w.offset = aligned(end)
	return b, nil
}

func atEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// listSegments returns the numbers of the segments in dir in ascending order, and the names of the spare files.
func listSegments(fs vfs.FS, dir string) (numbers []uint64, spares []string, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if number, ok := segmentNumber(name); ok {
			numbers = append(numbers, number)
		} else if strings.HasSuffix(name, spareSuffix) {
			spares = append(spares, name)
		}
	}
	slices.Sort(numbers)
	return numbers, spares, nil
}

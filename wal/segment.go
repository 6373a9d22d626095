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
	// spareSuffix marks a file whose content is unused: one to recycle, or one being initialized.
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

// segmentHeader is at the start of every segment, followed by the first record. docs/reference/format/wal.md
// has the layout.
type segmentHeader struct {
	number uint64
	salt   uint64 // random; distinguishes this segment's records from stale data in the file
	before int64  // the end offset of the previous segment's records; 0 if there is none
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

// mark returns the value that a record at this offset must start with.
func (h segmentHeader) mark(offset int64) uint64 { return h.salt + uint64(offset) }

// newSegmentHeader returns a header with a random salt.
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
	end        damage // why no further record could be read
}

// damage is the reason why no record could be read. Only the caller can tell whether that is the
// end of the log, a torn write or corruption.
type damage string

func (d damage) Error() string { return string(d) }

const noRecord damage = "no record begins here"

// readBytes is the size of reads from a segment. It must be a multiple of recordAlign.
const readBytes = 1 << 20

// openSegment opens a segment for reading its records. A damaged header is a *CorruptError.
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

// next returns the next record in a new buffer and advances past it. If there is no intact record,
// it returns an error of type damage and leaves the offset unchanged.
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

// unreadable wraps a read error. EIO counts as corruption, because data that the disk cannot read
// is as lost as data with a bad checksum.
func unreadable(file string, offset int64, err error) error {
	if errors.Is(err, syscall.EIO) {
		return &CorruptError{File: file, Offset: offset, Reason: err.Error()}
	}
	return fmt.Errorf("read %s at offset %d: %w", file, offset, err)
}

// findMark searches for the start of a record after the offset where next failed. It returns the
// record's offset, or 0.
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
	grow    int64 // the step in which the file grows
	typical int64 // a moving average of the records' sizes
	empty   bool  // the segment has only its opening record
}

// write seals the record, writes it with one call and syncs it. It returns the record's buffer,
// which may have grown.
func (w *segmentWriter) write(record []byte, m *metrics) ([]byte, error) {
	seal(record, w.header.mark(w.offset))
	record, err := w.writeRaw(record, m)
	w.empty = false
	return record, err
}

// writeRaw writes b at the offset of the next record and syncs it.
//
// A new file has preallocated blocks but no size yet. If every record extended the file, every
// fdatasync would also wait for the file system's journal. So a record that extends the file is
// padded with zeros up to the next growth step. On ext4 this reduced the median sync of 1 KB from
// 0.19 ms to 0.15 ms, the same as in a recycled file. There is no padding while records are large,
// even after an occasional small one: few records would fit in a step, and the disk would write
// everything twice.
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

// listSegments returns the numbers of the segments in dir in ascending order, and the names of the
// spare files.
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

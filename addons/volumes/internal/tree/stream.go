package tree

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"
)

// inodeBytes is what an entry counts for in [Stats.Cost].
const inodeBytes = 4 << 10

// Stats sums up a patch.
type Stats struct {
	Entries int64 // changed or removed files, with their directories
	Bytes   int64 // of all records and data, without compression
	Total   int64 // the size of all data in the tree
}

// Cost estimates the most disk space that applying the patch takes.
func (s Stats) Cost() int64 { return s.Bytes + s.Entries*inodeBytes }

// Encoder writes a patch or a listing.
type Encoder struct {
	records, data io.Writer
	flush         func() error
	head, body    []byte
}

// NewEncoder writes one stream with light compression and checksums, for the network and for files.
func NewEncoder(w io.Writer) *Encoder { return newFramedEncoder(w) }

func newFramedEncoder(w io.Writer, options ...s2.WriterOption) *Encoder {
	framed := s2.NewWriter(w, append(options, s2.WriterConcurrency(1), s2.WriterBlockSize(256<<10))...)
	return &Encoder{records: framed, data: framed, flush: framed.Flush}
}

// NewSplitEncoder writes the files' data apart from the records, so that data which has only moved
// can be deduplicated.
func NewSplitEncoder(records, data io.Writer) *Encoder {
	r, d := bufio.NewWriterSize(records, 64<<10), bufio.NewWriterSize(data, 256<<10)
	return &Encoder{records: r, data: d, flush: func() error { return errors.Join(r.Flush(), d.Flush()) }}
}

// Fail ends the stream with an error for its reader, who would otherwise only see it end too early.
// It returns cause, and does nothing if that is nil.
func (e *Encoder) Fail(cause error) error {
	if cause != nil {
		_ = e.write(record{typ: failureRecord, bytes: []byte(cause.Error())})
	}
	return cause
}

func (e *Encoder) write(r record) error {
	c := codec{body: e.body[:0]}
	if r.fields(&c); c.failed || len(c.body) > maxRecordBytes {
		return errTooManyAttributes(r.path)
	}
	e.body = c.body
	e.head = append(binary.AppendUvarint(append(e.head[:0], r.typ), uint64(len(e.body))), e.body...)
	_, err := e.records.Write(e.head)
	switch {
	case err != nil:
	case r.typ == dataRecord, r.typ == frameRecord:
		_, err = e.data.Write(r.bytes)
	case r.typ == endRecord, r.typ == failureRecord:
		err = e.flush()
	}
	return err
}

// Decoder reads a patch or a listing.
type Decoder struct {
	// Stats covers the records that have been read.
	Stats Stats
	// Check, if set, is called before each record is used. Its error ends the stream.
	Check func(Stats) error

	records *bufio.Reader
	data    io.Reader // nil leaves the data out
	frames  frames
	buffer  []byte
}

// NewDecoder reads what [NewEncoder] or [Relay] has written.
func NewDecoder(r io.Reader) *Decoder {
	framed := bufio.NewReader(s2.NewReader(r))
	return &Decoder{records: framed, data: framed}
}

// CopyTo passes all records on.
func (d *Decoder) CopyTo(e *Encoder) error { return d.each(e.write) }

// each calls do for all records, including the one that ends the stream.
func (d *Decoder) each(do func(record) error) error {
	for {
		r, err := d.next()
		if err == nil && r.typ != frameRecord {
			err = do(r)
		}
		if err != nil || r.typ == endRecord {
			return err
		}
	}
}

func (d *Decoder) next() (record, error) {
	r, err := d.read()
	if err == io.EOF || err == io.ErrUnexpectedEOF || errors.Is(err, s2.ErrCorrupt) || errors.Is(err, s2.ErrCRC) || errors.Is(err, s2.ErrUnsupported) {
		return r, fmt.Errorf("%w or was cut off: %v", ErrMalformed, err)
	} else if err != nil {
		return r, err
	}
	switch r.typ {
	case failureRecord:
		return r, fmt.Errorf("read the source: %.1000s", r.bytes)
	case entryRecord, removeRecord:
		d.Stats.Entries++
	case endRecord:
		d.Stats.Total = r.length
	}
	if d.Check != nil {
		err = d.Check(d.Stats)
	}
	return r, err
}

func (d *Decoder) read() (r record, err error) {
	if r.typ, err = d.records.ReadByte(); err != nil {
		return r, err
	}
	size, err := binary.ReadUvarint(d.records)
	if err != nil {
		return r, err
	} else if size > maxRecordBytes {
		return r, ErrMalformed
	}
	c := codec{decoding: true}
	if c.body, err = d.take(d.records, int(size)); err != nil {
		return r, err
	}
	if r.fields(&c); c.failed || len(c.body) > 0 {
		return r, ErrMalformed
	}
	switch {
	case d.data == nil:
	case r.typ == dataRecord:
		r.bytes, err = d.take(d.data, int(r.length))
	case r.typ == frameRecord:
		if r.bytes, err = d.take(d.data, int(r.length)); err == nil {
			err = d.frames.add(r.bytes)
		}
	case r.typ == framedRecord:
		r.typ, d.Stats.Bytes = dataRecord, d.Stats.Bytes+r.length
		r.bytes, err = d.frames.take(r.length)
	}
	return r, err
}

func (d *Decoder) take(from io.Reader, size int) ([]byte, error) {
	d.Stats.Bytes += int64(size)
	d.buffer = slices.Grow(d.buffer[:0], size)[:size]
	_, err := io.ReadFull(from, d.buffer)
	return d.buffer, err
}

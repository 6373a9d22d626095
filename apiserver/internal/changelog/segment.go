package changelog

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"iter"
	"math/bits"
	"slices"
	"strconv"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/xebec-io/xebec/api/kv"
)

const (
	// A segment has at most segmentEntries, so that their journal records can be deleted within
	// etcd's 128 operations. Only a single entry may exceed segmentBytes before compression.
	segmentEntries = 120
	segmentBytes   = 512 << 10
	// maxSegmentValue leaves room for keys and encryption in a request of 1.5 MiB.
	maxSegmentValue = 1400 << 10
	maxDecompressed = 4 << 20
	segmentVersion  = 1
)

// segment is what a segment's key says.
type segment struct {
	Stream
	key      []byte
	revision kv.Revision // of the newest entry
	time     time.Time   // the latest of the entries
	stored   int64       // bytes of the value
	raw      int64       // bytes before compression
	tags     []byte      // for each entry, its tag and a letter for the bit length of its size
}

// tag is 24 bits of the hash of an object's name, in base64.
type tag [4]byte

func tagOf(name string) (t tag) {
	base64.RawURLEncoding.Encode(t[:], binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(name)))[1:])
	return t
}

const tagStride = len(tag{}) + 1

func (s *segment) len() int      { return len(s.tags) / tagStride }
func (s *segment) tag(i int) tag { return tag(s.tags[i*tagStride:]) }

// shares divides the segment's cost among its entries, roughly by their sizes.
func (s *segment) shares() iter.Seq2[tag, int64] {
	size := func(i int) int64 { return 1 << ((s.tags[(i+1)*tagStride-1] - 'a') % 26) }
	return func(yield func(tag, int64) bool) {
		var total int64
		for i := range s.len() {
			total += size(i)
		}
		for i := range s.len() {
			if !yield(s.tag(i), s.cost()*size(i)/total) {
				return
			}
		}
	}
}

func (s *segment) has(match func(tag) bool) bool {
	for i := range s.len() {
		if match(s.tag(i)) {
			return true
		}
	}
	return false
}

// cost is what a segment counts toward the size limit. Keys stay in the store's memory, so they are
// weighted to take at most 1/32 of the limit.
func (s *segment) cost() int64 {
	const indexOverhead, memoryWeight = 100, 32
	return max(s.stored, int64(len(s.key)+indexOverhead)*memoryWeight)
}

// gap returns the entry that stands for the whole segment.
func (s *segment) gap() Entry {
	return Entry{Stream: s.Stream, Verb: Gap, Revision: s.revision, Time: s.time}
}

func parseSegmentKey(key []byte) (_ *segment, ok bool) {
	stream, rest := splitKey(key, SegmentPrefix)
	var n [4]int64
	for i := range n {
		var field []byte
		var err error
		field, rest, _ = bytes.Cut(rest, []byte("."))
		if n[i], err = strconv.ParseInt(string(field), 16, 64); err != nil {
			return nil, false
		}
	}
	s := &segment{Stream: stream, key: key, revision: kv.Revision(n[0]), time: time.UnixMicro(n[1]), stored: n[2], raw: n[3], tags: rest}
	return s, s.len() > 0
}

// item is an entry with its before image, which is nil if it has none.
type item struct {
	Entry
	image []byte
}

func (i item) bytes() int64 { return int64(len(i.image) + len(i.Name)) }

// segmentCodec is safe for concurrent use.
type segmentCodec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

func newSegmentCodec() (c segmentCodec) {
	// These options cannot fail.
	c.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(segmentBytes), zstd.WithLowerEncoderMem(true))
	c.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderMaxMemory(maxDecompressed))
	return c
}

// encode returns the segment for some items of one stream, which it sorts. The entries are
// compressed apart from the images, because most readers need only them. scratch is reused.
func (c segmentCodec) encode(items []item, scratch *bytes.Buffer) *kv.PutRequest {
	slices.SortFunc(items, func(a, b item) int { return cmp.Compare(a.Revision, b.Revision) })
	var entries, tags []byte
	var latest, raw int64
	scratch.Reset()
	for _, i := range items {
		t := tagOf(i.Name)
		i.size, _ = scratch.Write(i.image)
		tags = append(append(tags, t[:]...), 'a'+byte(bits.Len64(uint64(i.bytes()))))
		entries, latest, raw = i.append(entries), max(latest, i.Time.UnixMicro()), raw+i.bytes()
	}
	head := c.encoder.EncodeAll(entries, nil)
	value := append(binary.AppendUvarint([]byte{segmentVersion}, uint64(len(head))), head...)
	value = c.encoder.EncodeAll(scratch.Bytes(), value)
	last := items[len(items)-1]
	if len(value) > maxSegmentValue && len(items) == 1 && last.image != nil {
		return c.encode([]item{{Entry: last.Entry}}, scratch)
	}
	key := fmt.Appendf(nil, "%s%s%016x.%x.%x.%x.%s", SegmentPrefix, last.path(), last.Revision, latest, len(value), raw, tags)
	return &kv.PutRequest{Key: key, Value: value}
}

func splitSegment(value []byte) (entries, images []byte, err error) {
	if len(value) == 0 || value[0] != segmentVersion { // also the placeholder of a failed decryption
		return nil, nil, errDamaged
	}
	size, n := binary.Uvarint(value[1:])
	if n <= 0 || size > uint64(len(value)-1-n) {
		return nil, nil, errDamaged
	}
	return value[1+n:][:size], value[1+n:][size:], nil
}

// entries fails only with errDamaged.
func (c segmentCodec) entries(s *segment, value []byte) ([]Entry, error) {
	head, _, err := splitSegment(value)
	if err == nil {
		head, err = c.decoder.DecodeAll(head, nil)
	}
	d, entries := decoder{rest: string(head), err: err}, make([]Entry, s.len())
	for i, offset := 0, 0; i < len(entries); i++ {
		e := d.entry()
		if d.err != nil || e.size > maxDecompressed {
			return nil, errDamaged
		}
		e.Stream, e.segment, e.offset = s.Stream, s, offset
		entries[i], offset = e, offset+e.size
	}
	return entries, nil
}

// images returns the concatenated images of a segment, or nil if it is damaged.
func (c segmentCodec) images(value []byte) []byte {
	_, body, err := splitSegment(value)
	if err == nil {
		body, err = c.decoder.DecodeAll(body, nil)
	}
	if err != nil {
		return nil
	}
	return body
}

func (e *Entry) imageIn(images []byte) []byte {
	if e.size == 0 || e.offset+e.size > len(images) {
		return nil
	}
	return images[e.offset:][:e.size]
}

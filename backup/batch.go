package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Batch is one or more consecutive log entries. A segment consists of batches.
type Batch struct {
	Entries []*raftpb.Entry
	// Revision of the store after the last entry; 0: unknown.
	Revision int64
	// Time at which the leader saw the last entry applied.
	Time time.Time
}

func (b *Batch) first() uint64 { return b.Entries[0].GetIndex() }
func (b *Batch) last() uint64  { return b.Entries[len(b.Entries)-1].GetIndex() }

func (b *Batch) end() RestorePoint { return RestorePoint{b.last(), b.Revision, b.Time} }

const (
	batchMagic   = "xebeclog"
	batchVersion = 1
	batchHeader  = 40 // magic, version, length of the entries, index of the first, revision, time
	// maxBatchBytes is the largest batch that a reader accepts. A member writes about 16 MiB at most.
	maxBatchBytes = 256 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that an object's content is not what was written.
var ErrDamaged = errors.New("damaged")

// append appends the batch's encoding to dst. Encoded batches may be concatenated.
func (b *Batch) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, batchMagic...)
	dst = binary.LittleEndian.AppendUint32(dst, batchVersion)
	dst = binary.LittleEndian.AppendUint32(dst, 0) // the length, below
	dst = binary.LittleEndian.AppendUint64(dst, b.first())
	dst = binary.LittleEndian.AppendUint64(dst, uint64(b.Revision))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(b.Time.UnixNano()))
	for _, e := range b.Entries {
		dst = append(dst, byte(e.GetType()))
		dst = binary.AppendUvarint(dst, e.GetTerm())
		dst = binary.AppendUvarint(dst, uint64(len(e.GetData())))
		dst = append(dst, e.GetData()...)
	}
	binary.LittleEndian.PutUint32(dst[start+12:], uint32(len(dst)-start-batchHeader))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// readBatch reads the next batch. It returns io.EOF if nothing follows.
func readBatch(r io.Reader) (*Batch, error) {
	header := make([]byte, batchHeader)
	if _, err := io.ReadFull(r, header); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("%w: it ends in a header", ErrDamaged)
		}
		return nil, err
	}
	length := binary.LittleEndian.Uint32(header[12:])
	switch version := binary.LittleEndian.Uint32(header[8:]); {
	case string(header[:8]) != batchMagic:
		return nil, fmt.Errorf("%w: this is not a log segment", ErrDamaged)
	case version != batchVersion:
		return nil, fmt.Errorf("format version %d, this program knows %d", version, batchVersion)
	case length > maxBatchBytes:
		return nil, fmt.Errorf("%w: a batch of %d bytes", ErrDamaged, length)
	}
	// The buffer grows with the data, so a damaged length cannot cause a large allocation.
	content, err := io.ReadAll(io.LimitReader(r, int64(length)+4))
	if err != nil {
		return nil, err
	}
	if len(content) != int(length)+4 {
		return nil, fmt.Errorf("%w: it ends early", ErrDamaged)
	}
	entries, sum := content[:length], binary.LittleEndian.Uint32(content[length:])
	if crc32.Update(crc32.Checksum(header, castagnoli), castagnoli, entries) != sum {
		return nil, fmt.Errorf("%w: the checksum does not match", ErrDamaged)
	}
	b := &Batch{
		Revision: int64(binary.LittleEndian.Uint64(header[24:])),
		Time:     time.Unix(0, int64(binary.LittleEndian.Uint64(header[32:]))),
	}
	index := binary.LittleEndian.Uint64(header[16:])
	for ; len(entries) > 0; index++ {
		e, rest, ok := cutEntry(entries)
		if !ok {
			return nil, fmt.Errorf("%w: entry %d is malformed", ErrDamaged, index)
		}
		e.Index = proto.Uint64(index)
		b.Entries, entries = append(b.Entries, e), rest
	}
	if len(b.Entries) == 0 {
		return nil, fmt.Errorf("%w: a batch without entries", ErrDamaged)
	}
	return b, nil
}

func cutEntry(b []byte) (*raftpb.Entry, []byte, bool) {
	kind := raftpb.EntryType(b[0])
	term, n := binary.Uvarint(b[1:])
	if n <= 0 {
		return nil, nil, false
	}
	b = b[1+n:]
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	b = b[n:]
	return &raftpb.Entry{Type: &kind, Term: &term, Data: b[:size:size]}, b[size:], true
}

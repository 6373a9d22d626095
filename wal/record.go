package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
)

// A record is what one Sync writes: a header and a payload of changes. The header is little-endian:
//
//	mark    8 bytes  the segment's salt plus the record's offset in the file
//	length  4 bytes  of the payload
//	crc     4 bytes  CRC-32C of mark, length and payload
//
// The mark identifies the start of a record in this segment. Neither stale data in a recycled file
// nor a copy of a record inside an entry has the right mark.
const (
	recordHeaderBytes = 16
	recordAlign       = 8
	maxPayloadBytes   = 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal fills in the header of a record whose payload is already in place.
func seal(record []byte, mark uint64) {
	binary.LittleEndian.PutUint64(record, mark)
	binary.LittleEndian.PutUint32(record[8:], uint32(len(record)-recordHeaderBytes))
	binary.LittleEndian.PutUint32(record[12:], checksum(record))
}

// intact reports whether the record's checksum matches.
func intact(record []byte) bool {
	return binary.LittleEndian.Uint32(record[12:]) == checksum(record)
}

func checksum(record []byte) uint32 {
	return crc32.Update(crc32.Checksum(record[:12], castagnoli), castagnoli, record[recordHeaderBytes:])
}

// aligned returns the offset of the next record after one that ends at offset.
func aligned(offset int64) int64 { return (offset + recordAlign - 1) &^ (recordAlign - 1) }

// changeKind is the first byte of a change in a payload. The numbers are part of the format.
type changeKind uint8

const (
	changeHardState changeKind = 1 // term, vote, commit
	changeEntry     changeKind = 2 // type, term, index, length, data
	changeTrim      changeKind = 3 // index, term
	changeReset     changeKind = 4 // index, term
	changeOpening   changeKind = 5 // a state: the first change of every segment
)

// state is the log's metadata: everything except the entries.
type state struct {
	term, vote, commit uint64 // the hard state
	start, startTerm   uint64 // the entry before the first, as set by the last trim or reset
	next               uint64 // index of the entry that would extend the log
}

// change is one decoded change. Which fields are set depends on its kind.
type change struct {
	kind  changeKind
	state state // hard state, opening
	entry struct {
		kind        raftpb.EntryType
		term, index uint64 // also of trim and reset
		data        []byte // points into the payload
	}
}

func appendHardState(b []byte, hs *raftpb.HardState) []byte {
	b = append(b, byte(changeHardState))
	b = binary.AppendUvarint(b, hs.GetTerm())
	b = binary.AppendUvarint(b, hs.GetVote())
	return binary.AppendUvarint(b, hs.GetCommit())
}

func appendEntry(b []byte, e *raftpb.Entry) []byte {
	data := e.GetData()
	b = append(b, byte(changeEntry), byte(e.GetType()))
	b = binary.AppendUvarint(b, e.GetTerm())
	b = binary.AppendUvarint(b, e.GetIndex())
	b = binary.AppendUvarint(b, uint64(len(data)))
	return append(b, data...)
}

// appendPosition writes a trim or a reset.
func appendPosition(b []byte, kind changeKind, index, term uint64) []byte {
	b = append(b, byte(kind))
	b = binary.AppendUvarint(b, index)
	return binary.AppendUvarint(b, term)
}

func appendOpening(b []byte, s state) []byte {
	b = append(b, byte(changeOpening))
	for _, v := range [...]uint64{s.term, s.vote, s.commit, s.start, s.startTerm, s.next} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// decodeChange decodes the first change of a non-empty payload.
func decodeChange(payload []byte) (c change, rest []byte, err error) {
	d := decoder{rest: payload[1:]}
	c.kind = changeKind(payload[0])
	switch c.kind {
	case changeHardState:
		c.state.term, c.state.vote, c.state.commit = d.uvarint(), d.uvarint(), d.uvarint()
	case changeEntry:
		c.entry.kind = raftpb.EntryType(d.byte())
		c.entry.term, c.entry.index = d.uvarint(), d.uvarint()
		c.entry.data = d.bytes(d.uvarint())
	case changeTrim, changeReset:
		c.entry.index, c.entry.term = d.uvarint(), d.uvarint()
	case changeOpening:
		c.state = state{
			term: d.uvarint(), vote: d.uvarint(), commit: d.uvarint(),
			start: d.uvarint(), startTerm: d.uvarint(), next: d.uvarint(),
		}
	default:
		return change{}, nil, fmt.Errorf("unknown kind of change %d", c.kind)
	}
	if d.short {
		return change{}, nil, errShortChange
	}
	return c, d.rest, nil
}

var errShortChange = errors.New("a change ends beyond its record")

// decoder reads fields from a payload. After the first truncated field, short is set and all
// further fields are zero.
type decoder struct {
	rest  []byte
	short bool
}

func (d *decoder) byte() byte {
	if b := d.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// bytes returns nil for a length of zero: raft's empty entries have no data.
func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) fail() { d.short, d.rest = true, nil }

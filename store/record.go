package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/index"
)

// The database's key layout; docs/reference/format/store.md describes the format.
//
// The first byte of a key gives its type. The history sorts before everything else; see
// splitHistory.
const (
	prefixHistory = 'h' // + revision -> record
	prefixLease   = 'l' // + lease ID -> lease
	prefixMeta    = 'm' // + name: the store's own metadata
	prefixRecord  = 'r' // + name: system records
)

var (
	keyState = []byte("mstate") // -> state, written with every entry
	keySwept = []byte("mswept") // -> the floor up to which garbage has been collected
)

// formatVersion is stored in every state record. A store rejects data with a later version.
const formatVersion = 1

var errDamaged = errors.New("damaged record")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumSize is the length of the checksum at the start of every value in the database. The
// checksum also covers the key, so that a value under the wrong key is detected.
const checksumSize = 4

func checksum(key, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, payload)
}

// seal fills in the checksum of a value whose first checksumSize bytes are reserved for it.
func seal(key, value []byte) []byte {
	binary.BigEndian.PutUint32(value, checksum(key, value[checksumSize:]))
	return value
}

// unseal verifies a value's checksum and returns the value without it.
func unseal(key, value []byte) ([]byte, error) {
	if len(value) < checksumSize || binary.BigEndian.Uint32(value) != checksum(key, value[checksumSize:]) {
		return nil, fmt.Errorf("%w: key %x, %d bytes: wrong checksum", errDamaged, key, len(value))
	}
	return value[checksumSize:], nil
}

const historyKeySize = 1 + 8 + 4

func appendHistoryKey(dst []byte, r index.Revision) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, prefixHistory), uint64(r.Main))
	return binary.BigEndian.AppendUint32(dst, r.Sub)
}

func historyKey(main kv.Revision) []byte { return appendHistoryKey(nil, index.Revision{Main: main}) }

func parseHistoryKey(key []byte) (index.Revision, error) {
	if len(key) != historyKeySize || key[0] != prefixHistory {
		return index.Revision{}, fmt.Errorf("%w: key %x is no revision", errDamaged, key)
	}
	return index.Revision{
		Main: kv.Revision(binary.BigEndian.Uint64(key[1:])),
		Sub:  binary.BigEndian.Uint32(key[9:]),
	}, nil
}

func leaseKey(id kv.LeaseID) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixLease}, uint64(id))
}

// record is one change to one key, as stored in the history.
type record struct {
	index.Revision
	replaced index.Revision // the key's previous version; zero if the key did not exist
	create   kv.Revision    // 0 for a tombstone
	number   int64          // kv.KeyValue.Version
	lease    kv.LeaseID
	key      []byte
	value    []byte
}

func (r *record) deleted() bool { return r.create == 0 }

func (r *record) keyValue() kv.KeyValue {
	return kv.KeyValue{Key: r.key, Value: r.value, CreateRevision: r.create, ModRevision: r.Main, Version: r.number, Lease: r.lease}
}

// append encodes the record's database value, leaving space for the checksum.
func (r *record) append(dst []byte) []byte {
	dst = append(dst, make([]byte, checksumSize)...)
	for _, n := range [...]uint64{
		uint64(r.replaced.Main), uint64(r.replaced.Sub), uint64(r.create), uint64(r.number), uint64(r.lease), uint64(len(r.key)),
	} {
		dst = binary.AppendUvarint(dst, n)
	}
	return append(append(dst, r.key...), r.value...)
}

// parseRecord decodes the record stored under key. The record's key and value alias stored.
func parseRecord(key, stored []byte) (record, error) {
	payload, err := unseal(key, stored)
	if err != nil {
		return record{}, err
	}
	revision, err := parseHistoryKey(key)
	if err != nil {
		return record{}, err
	}
	f := fields{rest: payload}
	r := record{Revision: revision}
	r.replaced = index.Revision{Main: kv.Revision(f.next()), Sub: uint32(f.next())}
	r.create = kv.Revision(f.next())
	r.number = int64(f.next())
	r.lease = kv.LeaseID(f.next())
	size := f.next()
	if f.short || size > uint64(len(f.rest)) {
		return record{}, fmt.Errorf("%w: revision %d/%d ends early", errDamaged, revision.Main, revision.Sub)
	}
	r.key, r.value = f.rest[:size:size], f.rest[size:]
	return r, nil
}

// fields reads varints from the front of a value.
type fields struct {
	rest  []byte
	short bool
}

func (f *fields) next() uint64 {
	n, size := binary.Uvarint(f.rest)
	if size <= 0 {
		f.short = true
		return 0
	}
	f.rest = f.rest[size:]
	return n
}

// sealNumbers encodes a few numbers as a checksummed value.
func sealNumbers(key []byte, numbers ...uint64) []byte {
	value := make([]byte, checksumSize, checksumSize+10*len(numbers))
	for _, n := range numbers {
		value = binary.AppendUvarint(value, n)
	}
	return seal(key, value)
}

// unsealNumbers decodes a value that sealNumbers encoded.
func unsealNumbers(key, value []byte, numbers ...*uint64) error {
	payload, err := unseal(key, value)
	if err != nil {
		return err
	}
	f := fields{rest: payload}
	for _, n := range numbers {
		*n = f.next()
	}
	if f.short {
		return fmt.Errorf("%w: key %x ends early", errDamaged, key)
	}
	return nil
}

// state is the store's metadata after an entry. It is written in the same batch as the entry's
// changes, so the two are consistent after a crash.
type state struct {
	index    uint64 // of the last applied raft entry
	hash     uint64 // over everything applied
	revision kv.Revision
	floor    kv.Revision // the compact revision; 0 if never compacted
}

func (s *state) value() []byte {
	return sealNumbers(keyState, formatVersion, s.index, s.hash, uint64(s.revision), uint64(s.floor))
}

func parseState(value []byte) (state, error) {
	var s state
	var version, revision, floor uint64
	if err := unsealNumbers(keyState, value, &version, &s.index, &s.hash, &revision, &floor); err != nil {
		return state{}, err
	}
	if version > formatVersion {
		return state{}, fmt.Errorf("data has format version %d, this program knows up to %d", version, formatVersion)
	}
	s.revision, s.floor = kv.Revision(revision), kv.Revision(floor)
	return s, nil
}

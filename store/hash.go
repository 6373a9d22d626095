package store

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
)

// HashKV returns a hash of the history up to rev (0 for the current revision), the revision that
// was hashed, and the compact revision that the hash depends on. Members with the same data at the
// same revisions return the same hash.
//
// The hash is the one that etcd computes, a CRC-32C over the records in etcd's encoding, so a store
// can be compared with the etcd that it was imported from. One difference: after a compaction etcd
// returns a hash for that revision that it cached beforehand, while this store recomputes it.
func (s *Store) HashKV(rev kv.Revision) (hash uint32, at, compacted kv.Revision, err error) {
	for {
		v, err := s.acquire()
		if err != nil {
			return 0, 0, 0, err
		}
		at = rev
		if at <= 0 {
			at = v.revision
		}
		if err := v.readable(at); err != nil {
			v.db.release()
			return 0, 0, 0, err
		}
		hash, err := v.hashKV(at)
		v.db.release()
		if err != nil {
			return 0, 0, 0, s.broken(err)
		}
		if s.CompactRevision() == v.floor { // otherwise a compaction changed the index during the scan
			return hash, at, v.floor, nil
		}
	}
}

func (v *view) hashKV(rev kv.Revision) (uint32, error) {
	iterator, err := v.db.NewIter(&pebble.IterOptions{LowerBound: historyKey(0), UpperBound: historyKey(rev + 1)})
	if err != nil {
		return 0, err
	}
	defer iterator.Close()
	// Of the records at or below the floor, only those still current at rev are hashed. etcd has
	// one exception: if no key exists at rev, everything that survived the compaction is hashed.
	alive := rev
	if v.keys.Count(everything, rev) == 0 {
		alive = v.floor
	}
	hash := crc32.Checksum([]byte("key"), castagnoli)
	var buf []byte
	for ok := iterator.First(); ok; ok = iterator.Next() {
		r, err := parseRecord(iterator.Key(), iterator.Value())
		if err != nil {
			return 0, err
		}
		if r.Main <= v.floor {
			if version := v.keys.Get(r.key, alive); version == nil || version.Revision() != r.Revision {
				continue
			}
		}
		buf = r.appendEtcd(buf[:0])
		hash = crc32.Update(hash, castagnoli, buf)
	}
	return hash, iterator.Error()
}

// appendEtcd appends the record in etcd's database encoding: the revision as "main_sub", followed
// by "t" for a tombstone, and then a protobuf mvccpb.KeyValue.
func (r *record) appendEtcd(dst []byte) []byte {
	dst = append(binary.BigEndian.AppendUint64(dst, uint64(r.Main)), '_')
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Sub))
	if r.deleted() {
		return appendField(append(dst, 't'), 1, r.key)
	}
	dst = appendField(dst, 1, r.key)
	dst = appendNumber(dst, 2, int64(r.create))
	dst = appendNumber(dst, 3, int64(r.Main))
	dst = appendNumber(dst, 4, r.number)
	dst = appendField(dst, 5, r.value)
	return appendNumber(dst, 6, int64(r.lease))
}

// appendField and appendNumber write protobuf fields; those with the zero value are left out.
func appendField(dst []byte, number byte, b []byte) []byte {
	if len(b) == 0 {
		return dst
	}
	return append(binary.AppendUvarint(append(dst, number<<3|2), uint64(len(b))), b...)
}

func appendNumber(dst []byte, number byte, n int64) []byte {
	if n == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, number<<3), uint64(n))
}

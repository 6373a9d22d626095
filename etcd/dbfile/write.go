package dbfile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/message"
)

// Database is a planned database file. Its size is known, and it can be streamed to any writer.
type Database struct {
	meta      Meta
	changes   iter.Seq2[Change, error]
	nodeBytes int
	layout    layout
}

// layout is what the file's header must know about the rest of the file.
type layout struct {
	roots []uint64 // of the buckets
	pages uint64
}

// New plans a file for changes in revision order. It iterates over outline, whose values must have
// the same lengths as those of changes but may have other content. WriteTo iterates over changes.
func New(m Meta, outline, changes iter.Seq2[Change, error]) (*Database, error) {
	d, err := plan(m, outline, nodeBytes)
	if err != nil {
		return nil, err
	}
	d.changes = changes
	return d, nil
}

func plan(m Meta, changes iter.Seq2[Change, error], nodeBytes int) (*Database, error) {
	d := &Database{meta: m, changes: changes, nodeBytes: nodeBytes, layout: layout{roots: make([]uint64, len(buckets))}}
	var err error
	if d.layout, err = d.write(nil); err != nil {
		return nil, fmt.Errorf("plan database file: %w", err)
	}
	return d, nil
}

// Bytes is the size of the file.
func (d *Database) Bytes() int64 { return int64(d.layout.pages) * pageBytes }

// WriteTo writes the file.
func (d *Database) WriteTo(w io.Writer) (int64, error) {
	found, err := d.write(w)
	if err == nil && (found.pages != d.layout.pages || !slices.Equal(found.roots, d.layout.roots)) {
		err = errors.New("the changes are others than before")
	}
	if err != nil {
		return 0, fmt.Errorf("write database file: %w", err)
	}
	return d.Bytes(), nil
}

// write writes the file according to the plan, and returns the result. Without a writer it only
// plans.
func (d *Database) write(w io.Writer) (layout, error) {
	p := &pages{w: w, nodeBytes: d.nodeBytes}
	if err := p.metas(rootPage, d.layout.pages); err != nil {
		return layout{}, err
	}
	root := newTree(p)
	for i, b := range buckets {
		err := root.put(bucketElement, b.name, func(dst []byte) []byte { return append(dst, bucket(d.layout.roots[i])...) })
		if err != nil {
			return layout{}, err
		}
	}
	if _, err := root.end(); err != nil {
		return layout{}, err
	}
	var l layout
	for _, b := range buckets {
		t := newTree(p)
		if b.fill != nil {
			if err := b.fill(d, t); err != nil {
				return layout{}, err
			}
		}
		id, err := t.end()
		if err != nil {
			return layout{}, err
		}
		l.roots = append(l.roots, id)
	}
	l.pages = p.next
	return l, nil
}

// rootPage comes after the two meta pages and the freelist.
const rootPage = 3

// buckets lists the buckets that etcd expects to exist, sorted by name.
var buckets = []struct {
	name []byte
	fill func(*Database, *tree) error // nil: it is empty
}{
	{name: []byte("alarm")},
	{bucketAuth, func(d *Database, t *tree) error { return t.putAll(d.meta.Auth.settings()) }},
	{bucketRoles, func(d *Database, t *tree) error { return t.putAll(d.meta.Auth.Roles) }},
	{bucketUsers, func(d *Database, t *tree) error { return t.putAll(d.meta.Auth.Users) }},
	{bucketCluster, func(_ *Database, t *tree) error {
		return t.putAll(map[string][]byte{string(clusterClusterVersion): []byte(StorageVersion)})
	}},
	{bucketKey, (*Database).writeChanges},
	{bucketLease, (*Database).writeLeases},
	{bucketMembers, func(d *Database, t *tree) error {
		members := map[string][]byte{}
		for id, member := range d.meta.Members {
			members[strconv.FormatUint(id, 16)] = member
		}
		return t.putAll(members)
	}},
	{name: []byte("members_removed")},
	{bucketMeta, func(d *Database, t *tree) error { return t.putAll(d.meta.values()) }},
}

func (t *tree) putAll(values map[string][]byte) error {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if err := t.put(0, []byte(key), func(dst []byte) []byte { return append(dst, values[key]...) }); err != nil {
			return err
		}
	}
	return nil
}

func (m *Meta) values() map[string][]byte {
	values := map[string][]byte{
		string(metaIndex):          binary.BigEndian.AppendUint64(nil, m.Index),
		string(metaTerm):           binary.BigEndian.AppendUint64(nil, m.Term),
		string(metaConfState):      m.ConfState,
		string(metaStorageVersion): []byte(StorageVersion),
	}
	if m.CompactRevision > 0 {
		key := revisionKey(nil, m.CompactRevision, 0, false)
		values[string(metaScheduledCompact)], values[string(metaFinishedCompact)] = key, key
	}
	return values
}

func (a *Auth) settings() map[string][]byte {
	enabled := byte(0)
	if a.Enabled {
		enabled = 1
	}
	return map[string][]byte{string(authEnabled): {enabled}, string(authRevision): binary.BigEndian.AppendUint64(nil, a.Revision)}
}

func (d *Database) writeLeases(t *tree) error {
	leases := slices.SortedFunc(slices.Values(d.meta.Leases), func(a, b Lease) int { return cmp.Compare(uint64(a.ID), uint64(b.ID)) })
	for _, l := range leases {
		key := binary.BigEndian.AppendUint64(nil, uint64(l.ID))
		if err := t.put(0, key, func(dst []byte) []byte { return appendLease(dst, l) }); err != nil {
			return err
		}
	}
	return nil
}

func (d *Database) writeChanges(t *tree) error {
	var c Change
	value := func(dst []byte) []byte { return message.AppendKeyValue(dst, &c.KV) }
	var key, last []byte
	for change, err := range d.changes {
		if err != nil {
			return err
		}
		c = change
		key = revisionKey(key[:0], c.KV.ModRevision, c.Sub, c.Deleted)
		if bytes.Compare(key, last) <= 0 {
			return fmt.Errorf("revision %d comes after a later one", c.KV.ModRevision)
		}
		if c.Deleted {
			c.KV = kv.KeyValue{Key: c.KV.Key}
		}
		if err := t.put(0, key, value); err != nil {
			return err
		}
		key, last = last, key
	}
	return nil
}

func revisionKey(key []byte, main kv.Revision, sub int64, deleted bool) []byte {
	key = binary.BigEndian.AppendUint64(key, uint64(main))
	key = append(key, '_')
	key = binary.BigEndian.AppendUint64(key, uint64(sub))
	if deleted {
		key = append(key, tombstone)
	}
	return key
}

// A lease is encoded as etcd's leasepb.Lease, whose Go package is in the server module. Fields 1 to
// 3 are ID, TTL and remaining TTL.

func appendLease(b []byte, l Lease) []byte {
	for i, v := range [...]int64{int64(l.ID), l.TTL, l.Remaining} {
		if v != 0 {
			b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
			b = protowire.AppendVarint(b, uint64(v))
		}
	}
	return b
}

func parseLease(b []byte) (Lease, error) {
	var fields [3]int64
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return Lease{}, protowire.ParseError(n)
		}
		b = b[n:]
		if kind == protowire.VarintType && number >= 1 && number <= 3 {
			v, n := protowire.ConsumeVarint(b)
			if n < 0 {
				return Lease{}, protowire.ParseError(n)
			}
			fields[number-1], b = int64(v), b[n:]
			continue
		}
		n = protowire.ConsumeFieldValue(number, kind, b)
		if n < 0 {
			return Lease{}, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return Lease{ID: kv.LeaseID(fields[0]), TTL: fields[1], Remaining: fields[2]}, nil
}

package store

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/shelf"
)

// placed is a version with a copy of its revision, so that many can be sorted without dereferencing
// them.
type placed struct {
	index.Revision
	version *index.Version
}

func place(v *index.Version) placed { return placed{v.Revision(), v} }

// values reads the records of versions from disk, in revision order.
type values struct {
	tables   shelf.Cursor
	disk     pebble.Reader    // the fallback for records that tables does not find
	iterator *pebble.Iterator // over disk; nil until it is needed
	last     index.Revision
	key      []byte
}

// values returns a record reader for disk, which is the database or a snapshot of it. The caller
// must close the result.
func (d *database) values(disk pebble.Reader) values {
	return values{tables: d.shelf.Cursor(d.DB), disk: disk}
}

// read returns a record whose bytes are valid until the next call.
func (r *values) read(at index.Revision) (record, error) {
	next := at == index.Revision{Main: r.last.Main + 1} || at == index.Revision{Main: r.last.Main, Sub: r.last.Sub + 1}
	r.last, r.key = at, appendHistoryKey(r.key[:0], at)
	stored, ok := r.tables.Get(r.key, next)
	if !ok {
		var err error
		if stored, err = r.seek(); err != nil {
			return record{}, fmt.Errorf("read revision %v: %w", at, err)
		}
	}
	return parseRecord(r.key, stored)
}

func (r *values) seek() (_ []byte, err error) {
	if r.iterator == nil {
		if r.iterator, err = r.disk.NewIter(&pebble.IterOptions{UpperBound: []byte{prefixHistory + 1}}); err != nil {
			return nil, err
		}
	}
	if r.iterator.SeekGE(r.key) && bytes.Equal(r.iterator.Key(), r.key) {
		return r.iterator.ValueAndErr()
	}
	return nil, cmp.Or(r.iterator.Error(), errGone)
}

func (r *values) close() {
	r.tables.Close()
	if r.iterator != nil {
		_ = r.iterator.Close() // read has already returned any error
	}
}

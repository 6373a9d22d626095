package store

import (
	"bytes"
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// bulkLoader writes ascending pairs directly to sstables, which the database then ingests. That
// spares them the copies into a batch and out of it.
type bulkLoader struct {
	db    *database
	paths []string
	table *sstable.Writer // of the last path; nil between sstables
	size  int             // of the pairs in table
	last  []byte          // key
}

func (b *bulkLoader) add(key, value []byte) error {
	if bytes.Compare(b.last, key) >= 0 {
		return fmt.Errorf("%w: key %x comes after %x", errSnapshot, key, b.last)
	}
	b.last = append(b.last[:0], key...)
	if b.table == nil {
		path := b.db.fs.PathJoin(b.db.path, fmt.Sprintf("ingest-%d.sst", len(b.paths)))
		file, err := b.db.fs.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		b.paths, b.size = append(b.paths, path), 0
		b.table = sstable.NewWriter(objstorageprovider.NewFileWritable(file), b.db.tableOptions)
	}
	if err := b.table.Set(key, value); err != nil {
		return err
	}
	if b.size += len(key) + len(value); b.size < memTableBytes {
		return nil
	}
	return b.finishTable()
}

// finishTable syncs and closes the current sstable, if there is one.
func (b *bulkLoader) finishTable() error {
	if b.table == nil {
		return nil
	}
	table := b.table
	b.table = nil
	return table.Close()
}

// ingest moves the sstables into the database.
func (b *bulkLoader) ingest() error {
	if err := b.finishTable(); err != nil || len(b.paths) == 0 {
		return err
	}
	return b.db.Ingest(context.Background(), b.paths)
}

// abort closes an unfinished sstable. The files are removed with the database's directory.
func (b *bulkLoader) abort() { _ = b.finishTable() }

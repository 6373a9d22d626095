package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
)

// snapshotMagic starts a snapshot stream. The last byte is the format version.
const snapshotMagic = "xebecst\x01"

// Snapshot is the whole state after one entry. It is cheap to take, but the disk space of deleted
// data is not reclaimed while it is open.
type Snapshot struct {
	view
	data *pebble.Snapshot
}

// Snapshot returns the current state. The caller must close it, and Store.Close blocks until then.
func (s *Store) Snapshot() (*Snapshot, error) {
	s.mu.Lock() // keeps the database and the view at the same entry
	defer s.mu.Unlock()
	v, err := s.acquire()
	if err != nil {
		return nil, err
	}
	return &Snapshot{view: *v, data: v.db.NewSnapshot()}, nil
}

// Index returns the index of the last entry that the snapshot includes.
func (s *Snapshot) Index() uint64 { return s.index }

// Revision returns the revision of the last change.
func (s *Snapshot) Revision() kv.Revision { return s.revision }

// Close releases the snapshot.
func (s *Snapshot) Close() error {
	err := s.data.Close()
	s.db.release()
	return err
}

// WriteTo writes the state in the format that Restore reads: all pairs of the database, in order.
// The stream has no overall checksum, so the caller that stores or sends it adds one.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := writeStream(w, func(out *stream) error {
		iterator, err := s.data.NewIter(nil)
		if err != nil {
			return err
		}
		defer iterator.Close()
		for ok := iterator.First(); ok; ok = iterator.Next() {
			if err := out.pair(iterator.Key(), iterator.Value()); err != nil {
				return err
			}
		}
		return iterator.Error()
	})
	if err != nil {
		return n, fmt.Errorf("write snapshot of entry %d: %w", s.index, err)
	}
	return n, nil
}

// stream writes the key-value pairs of a database in sequence.
type stream struct{ *bufio.Writer }

func (s *stream) pair(key, value []byte) error {
	for _, field := range [...][]byte{key, value} {
		if _, err := s.Write(binary.AppendUvarint(s.AvailableBuffer(), uint64(len(field)))); err != nil {
			return err
		}
		if _, err := s.Write(field); err != nil {
			return err
		}
	}
	return nil
}

// writeStream writes the format that Restore reads: the header, the pairs that f writes, and the
// terminator. It returns the number of bytes written.
func writeStream(w io.Writer, f func(*stream) error) (int64, error) {
	out := &counter{w: w}
	s := &stream{bufio.NewWriterSize(out, 256<<10)}
	if _, err := s.WriteString(snapshotMagic); err != nil {
		return out.n, err
	}
	if err := f(s); err != nil {
		return out.n, err
	}
	err := errors.Join(s.WriteByte(0), s.Flush()) // an empty key ends the stream
	return out.n, err
}

type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

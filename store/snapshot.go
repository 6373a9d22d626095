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

// maxSnapshotField bounds one key or value in a stream, so that a corrupt length cannot exhaust
// memory.
const maxSnapshotField = 1 << 30

var errSnapshot = errors.New("damaged snapshot")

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
	var size [binary.MaxVarintLen64]byte
	for _, field := range [...][]byte{key, value} {
		if _, err := s.Write(binary.AppendUvarint(size[:0], uint64(len(field)))); err != nil {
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

// Restore replaces the whole state with a snapshot, which it reads to the end of the stream. The
// caller must not apply entries concurrently. Reads continue, and see the old state until the new
// one is complete.
//
// A crash leaves either the old or the new state, never a mix: the new state is written to its own
// directory, and an atomic move of the marker switches to it.
func (s *Store) Restore(r io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return kv.ErrStopped
	}
	if err := s.restore(r); err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	s.events.Reset(s.writer.revision)
	s.sweeper.notify()
	return nil
}

func (s *Store) restore(r io.Reader) error {
	name := databaseName(s.marker.NextIter())
	path := s.fs.PathJoin(s.dir, name)
	if err := s.fs.RemoveAll(path); err != nil { // left by a failed attempt
		return err
	}
	db, err := openDatabase(s.fs, path, s.log, s.fail)
	if err != nil {
		return err
	}
	discard := func(err error) error {
		db.obsolete.Store(true)
		db.release()
		return errors.Join(err, db.closeErr)
	}
	if err := fill(db, r); err != nil {
		return discard(err)
	}
	if err := errors.Join(db.flush(s.failed), syncDir(s.fs, s.dir)); err != nil {
		return discard(err)
	}
	loaded, err := load(db)
	if err != nil {
		return discard(err)
	}
	if err := s.marker.Move(name); err != nil {
		s.fail(err) // it is unknown which database a restart would open
		return discard(err)
	}
	old := s.writer.db
	s.install(loaded)
	old.obsolete.Store(true)
	old.release()
	s.retired = append(s.retired, old)
	return nil
}

// restoreBatch is the size of the batches in which a snapshot is written to the database. It is
// large enough that Pebble flushes a batch to an sstable without copying it into a memtable.
const restoreBatch = memTableBytes / 2

// fill writes the pairs of a stream into an empty database.
func fill(db *database, r io.Reader) error {
	in := bufio.NewReaderSize(r, 256<<10)
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(in, magic); err != nil {
		return fmt.Errorf("%w: no header: %w", errSnapshot, err)
	}
	if string(magic) != snapshotMagic {
		return fmt.Errorf("%w: unknown header %q", errSnapshot, magic)
	}
	batch := db.NewBatch()
	defer func() { batch.Close() }()
	var key, value []byte
	for {
		var err error
		if key, err = readField(in, key); err != nil {
			return err
		}
		if len(key) == 0 {
			break
		}
		if value, err = readField(in, value); err != nil {
			return err
		}
		if _, err := unseal(key, value); err != nil {
			return err
		}
		if err := batch.Set(key, value, nil); err != nil {
			return err
		}
		if batch.Len() >= restoreBatch {
			if err := errors.Join(batch.Commit(pebble.NoSync), batch.Close()); err != nil {
				return err
			}
			batch = db.NewBatch()
		}
	}
	// Read to EOF, because the underlying reader may verify the stream only at its end.
	if n, err := io.Copy(io.Discard, in); err != nil {
		return err
	} else if n > 0 {
		return fmt.Errorf("%w: %d bytes after the end", errSnapshot, n)
	}
	return batch.Commit(pebble.NoSync)
}

// readField reads a length and that many bytes, into buf if it is large enough.
func readField(in *bufio.Reader, buf []byte) ([]byte, error) {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, fmt.Errorf("%w: ends early: %w", errSnapshot, err)
	}
	if size > maxSnapshotField {
		return nil, fmt.Errorf("%w: a field of %d bytes", errSnapshot, size)
	}
	if uint64(cap(buf)) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	if _, err := io.ReadFull(in, buf); err != nil {
		return nil, fmt.Errorf("%w: ends early: %w", errSnapshot, err)
	}
	return buf, nil
}

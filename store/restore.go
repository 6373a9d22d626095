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

// maxSnapshotField bounds one key or value in a stream, so that a corrupt length cannot exhaust
// memory.
const maxSnapshotField = 1 << 30

var errSnapshot = errors.New("damaged snapshot")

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
	db, err := openDatabase(tableFS{s.fs, s.syncSeconds}, path, s.log, s.fail)
	if err != nil {
		return err
	}
	discard := func(err error) error {
		db.obsolete.Store(true)
		db.release()
		return errors.Join(err, db.closeErr)
	}
	var history replayed
	if err := history.add(func(yield func(*record)) error { return fill(db, r, yield) }); err != nil {
		return discard(err)
	}
	if err := errors.Join(db.flush(s.failed), syncDir(s.fs, s.dir)); err != nil {
		return discard(err)
	}
	loaded, err := load(db, history)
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

// fill writes the pairs of a stream into an empty database, and yields the records of its history.
func fill(db *database, r io.Reader, yield func(*record)) error {
	tables := bulkLoader{db: db}
	defer tables.abort()
	rest := db.NewBatch()
	defer rest.Close()
	var current record
	err := readStream(r, func(key, value []byte) (err error) {
		if key[0] != prefixHistory { // few, and in any order
			if _, err := unseal(key, value); err != nil {
				return err
			}
			return rest.Set(key, value, nil)
		}
		if current, err = parseRecord(key, value); err != nil {
			return err
		}
		if err := tables.add(key, value); err != nil {
			return err
		}
		yield(&current)
		return nil
	})
	if err != nil {
		return err
	}
	if err := tables.ingest(); err != nil {
		return err
	}
	return rest.Commit(pebble.NoSync)
}

// readStream calls f for each pair of a stream. The bytes are valid only during the call.
func readStream(r io.Reader, f func(key, value []byte) error) error {
	in := bufio.NewReaderSize(r, 256<<10)
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(in, magic); err != nil {
		return fmt.Errorf("%w: no header: %w", errSnapshot, err)
	}
	if string(magic) != snapshotMagic {
		return fmt.Errorf("%w: unknown header %q", errSnapshot, magic)
	}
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
		if err := f(key, value); err != nil {
			return err
		}
	}
	// Read to EOF, because the underlying reader may verify the stream only at its end.
	n, err := io.Copy(io.Discard, in)
	if err == nil && n > 0 {
		return fmt.Errorf("%w: %d bytes after the end", errSnapshot, n)
	}
	return err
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

package dbfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"os"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
)

// ErrHash: the file is not what was sent.
var ErrHash = errors.New("the SHA-256 at the end of the file does not match")

// File is an open database file.
type File struct {
	db *bbolt.DB
}

// Open verifies the database's structure and, if there is one, the hash at the end. A database that
// was copied from etcd's data directory has no hash.
func Open(path string) (*File, error) {
	if err := checkHash(path); err != nil {
		return nil, fmt.Errorf("open database file: %w", err)
	}
	return OpenIgnoringHash(path)
}

// OpenIgnoringHash is like Open, but checks only the structure of the database.
func OpenIgnoringHash(path string) (*File, error) {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		return nil, fmt.Errorf("open database file: %s is a directory: name a file from `etcdctl snapshot save`, or member/snap/db "+
			"in the data directory of an etcd that was stopped cleanly", path)
	}
	if err == nil && info.Size() == 0 { // bbolt would try to initialize it
		return nil, fmt.Errorf("open database file: %s is empty: copy it again", path)
	}
	db, err := bbolt.Open(path, 0o400, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("open database file: %s is in use: stop its etcd, or run `etcdctl snapshot save`: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open database file: %w", err)
	}
	f := &File{db: db}
	if err := db.View(checkStructure); err != nil {
		return nil, fmt.Errorf("open database file: %w", errors.Join(err, db.Close()))
	}
	return f, nil
}

// Close ends the use of the file.
func (f *File) Close() error { return f.db.Close() }

// HasHash reports whether a file of this size ends with a hash. A database consists of whole pages,
// so 32 extra bytes are its hash.
func HasHash(size int64) bool { return size%sector == sha256.Size }

// sector divides every page size.
const sector = 512

// checkHash reads the whole file.
func checkHash(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() || info.Size()%sector == 0 {
		return nil
	}
	if !HasHash(info.Size()) {
		return fmt.Errorf("%w: with %d bytes it is cut off, or no etcd database: copy it again", ErrHash, info.Size())
	}
	hash := sha256.New()
	if _, err := io.CopyN(hash, file, info.Size()-sha256.Size); err != nil {
		return err
	}
	want, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	if !bytes.Equal(hash.Sum(nil), want) {
		return ErrHash
	}
	return nil
}

// Meta returns the content other than the keys. It omits the members and the configuration, which a
// restore replaces.
func (f *File) Meta() (Meta, error) {
	var m Meta
	err := f.db.View(func(tx *bbolt.Tx) error {
		if meta := tx.Bucket(bucketMeta); meta != nil {
			if v := meta.Get(metaIndex); len(v) == 8 {
				m.Index = binary.BigEndian.Uint64(v)
			}
			if v := meta.Get(metaTerm); len(v) == 8 {
				m.Term = binary.BigEndian.Uint64(v)
			}
			for _, key := range [][]byte{metaScheduledCompact, metaFinishedCompact} {
				if v := meta.Get(key); len(v) >= 8 {
					m.CompactRevision = max(m.CompactRevision, kv.Revision(binary.BigEndian.Uint64(v)))
				}
			}
		}
		if err := m.Auth.read(tx); err != nil {
			return err
		}
		leases := tx.Bucket(bucketLease)
		if leases == nil {
			return nil
		}
		return leases.ForEach(func(_, v []byte) error {
			l, err := parseLease(v)
			if err != nil {
				return fmt.Errorf("read a lease: %w", err)
			}
			m.Leases = append(m.Leases, l)
			return nil
		})
	})
	return m, err
}

func (a *Auth) read(tx *bbolt.Tx) error {
	if settings := tx.Bucket(bucketAuth); settings != nil {
		a.Enabled = bytes.Equal(settings.Get(authEnabled), []byte{1})
		if v := settings.Get(authRevision); len(v) == 8 {
			a.Revision = binary.BigEndian.Uint64(v)
		}
	}
	for _, part := range []struct {
		bucket []byte
		values *map[string][]byte
	}{{bucketUsers, &a.Users}, {bucketRoles, &a.Roles}} {
		bucket := tx.Bucket(part.bucket)
		if bucket == nil {
			continue
		}
		*part.values = map[string][]byte{}
		err := bucket.ForEach(func(k, v []byte) error {
			(*part.values)[string(k)] = bytes.Clone(v)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Changes returns the history in the order of its revisions. The changes do not share memory.
func (f *File) Changes() iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		stopped := errors.New("stopped")
		err := f.db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
				c, err := parseChange(k, v)
				if err != nil {
					return err
				}
				if !yield(c, nil) {
					return stopped
				}
				return nil
			})
		})
		if err != nil && err != stopped {
			yield(Change{}, fmt.Errorf("read database file: %w", err))
		}
	}
}

func parseChange(k, v []byte) (Change, error) {
	deleted := len(k) == revisionBytes+1 && k[revisionBytes] == tombstone
	if len(k) != revisionBytes && !deleted || k[8] != '_' {
		return Change{}, fmt.Errorf("%q is no revision", k)
	}
	var m mvccpb.KeyValue
	if err := proto.Unmarshal(v, &m); err != nil {
		return Change{}, fmt.Errorf("read revision %x: %w", k, err)
	}
	return Change{
		Sub:     int64(binary.BigEndian.Uint64(k[9:])),
		Deleted: deleted,
		KV: kv.KeyValue{
			Key: m.Key, Value: m.Value, Version: m.Version, Lease: kv.LeaseID(m.Lease),
			CreateRevision: kv.Revision(m.CreateRevision),
			ModRevision:    kv.Revision(binary.BigEndian.Uint64(k)),
		},
	}, nil
}

// Summary is what `etcdutl snapshot status` reports for a file.
type Summary struct {
	Hash     uint32 // of all buckets, keys and values
	Revision kv.Revision
	Keys     int // that live at Revision
	Bytes    int64
	Version  string // of the layout; empty before etcd 3.6
}

// Summary reads the whole file.
func (f *File) Summary() (Summary, error) {
	var s Summary
	hash := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	live := map[string]struct{}{}
	err := f.db.View(func(tx *bbolt.Tx) error {
		s.Bytes = tx.Size()
		if meta := tx.Bucket(bucketMeta); meta != nil {
			s.Version = string(meta.Get(metaStorageVersion))
		}
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			hash.Write(name)
			return b.ForEach(func(k, v []byte) error {
				hash.Write(k)
				hash.Write(v)
				if !bytes.Equal(name, bucketKey) {
					return nil
				}
				c, err := parseChange(k, v)
				if err != nil {
					return err
				}
				s.Revision = c.KV.ModRevision
				if c.Deleted {
					delete(live, string(c.KV.Key))
				} else {
					live[string(c.KV.Key)] = struct{}{}
				}
				return nil
			})
		})
	})
	s.Hash, s.Keys = hash.Sum32(), len(live)
	return s, err
}

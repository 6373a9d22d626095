package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// dataDir is a member's data directory, which contains:
//
//	lock               locked by the process that uses the directory
//	member/identity    the member ID and the cluster ID
//	member/wal/        the raft log
//	member/snapshot/   full snapshots
//	member/store/      the replicated state
//
// "member" is built under a temporary name and renamed when it is complete. A crash during
// initialization therefore leaves either leftovers that are ignored or a member that can start.
// recover.go lists the sibling directories that a recovery uses.
//
// If "member" is already there at the first start and cannot be replaced, because it is a mount
// point or a symbolic link or contains other files, all of this happens one level down, in
// "member/member". The data then stays on the disk that the operator chose.
//
// All founding members of a new cluster start with the same snapshot, which contains the member
// list and, unless data was imported, has index 1 and term 1. A joining member starts with only its
// identity and receives a snapshot from the leader.
type dataDir struct {
	fs   vfs.FS
	path string // of "member"
}

const unfinished = ".new"

// findDataDir returns the member's directory below the data directory at path.
func findDataDir(filesystem vfs.FS, path string) dataDir {
	d := dataDir{fs: filesystem, path: filesystem.PathJoin(path, "member")}
	if exists(filesystem, d.path) && !d.hasData() {
		d.path = filesystem.PathJoin(d.path, "member")
	}
	return d
}

// prepareDataDir is like findDataDir, but first removes empty directories that are in the way.
func prepareDataDir(filesystem vfs.FS, path string) (dataDir, error) {
	if err := removeIfEmpty(filesystem, filesystem.PathJoin(path, "member")); err != nil {
		return dataDir{}, err
	}
	dir := findDataDir(filesystem, path)
	return dir, removeIfEmpty(filesystem, dir.path)
}

// hasData reports whether the directory has any of the files of a member, or of an etcd.
func (d dataDir) hasData() bool {
	return slices.ContainsFunc([]string{d.identity(), d.wal(), d.store(), d.snapshots(), d.etcdDatabase()}, func(path string) bool {
		_, err := d.fs.Stat(path)
		return !errors.Is(err, fs.ErrNotExist) // an unreadable directory must not pass for an empty one
	})
}

// removeIfEmpty removes path if it is an ordinary, empty directory, as wiping a member with
// "rm -r member/*" leaves it.
func removeIfEmpty(filesystem vfs.FS, path string) error {
	if target, err := os.Readlink(path); err == nil && filesystem == vfs.Default {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("%s is a link to %s, which cannot be used; is its disk mounted? %w", path, target, err)
		}
		return nil
	}
	if names, err := filesystem.List(path); err == nil && len(names) == 0 {
		_ = filesystem.Remove(path) // fails for a mount point, which findDataDir then uses
	}
	return nil
}

func (d dataDir) identity() string  { return d.fs.PathJoin(d.path, "identity") }
func (d dataDir) wal() string       { return d.fs.PathJoin(d.path, "wal") }
func (d dataDir) snapshots() string { return d.fs.PathJoin(d.path, "snapshot") }
func (d dataDir) store() string     { return d.fs.PathJoin(d.path, "store") }

// etcdDatabase is where etcd keeps its data.
func (d dataDir) etcdDatabase() string { return d.fs.PathJoin(d.path, "snap", "db") }

// formatVersion is the version of the whole directory's format. Increment it for every change under
// "member" that older releases would not understand, and keep a directory of each version for
// TestOldDirectories.
const formatVersion = 1

// corruptMarker is a marker file in "member" or "store". If it exists, that directory is corrupt
// and must not be used again; see repair.go.
const corruptMarker = "distrusted"

// identity identifies a member. It never changes: a member that has lost its data rejoins with a
// new ID.
type identity struct {
	Format  int    `json:"format"` // 0, in files from before this field existed, means 1
	Member  uint64 `json:"member"`
	Cluster uint64 `json:"cluster"`
	// Members lists the peers of a joining member, for use until it receives the state with the
	// real member list.
	Members []membership.Member `json:"members,omitempty"`
	// Heir is set if this member replaces a voter and should become one itself. See repair.go.
	Heir bool `json:"heir,omitempty"`
}

// lockDataDir creates the directory and locks it against other processes.
func lockDataDir(filesystem vfs.FS, path string) (io.Closer, error) {
	if err := disk.MkdirAll(filesystem, path); err != nil {
		return nil, fmt.Errorf("%s: %w", unwritable(path), err)
	}
	lock, err := filesystem.Lock(filesystem.PathJoin(path, "lock"))
	if _, notCreated := errors.AsType[*fs.PathError](err); notCreated {
		return nil, fmt.Errorf("%s: %w", unwritable(path), err)
	}
	if errors.Is(err, syscall.ENOLCK) {
		return nil, fmt.Errorf("the file system of the data directory %s does not support locks: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("another process uses the data directory %s: %w", path, err)
	}
	return lock, nil
}

func unwritable(path string) string {
	return fmt.Sprintf("the data directory %s must be a directory that user %d can write to, with all its files", path, os.Geteuid())
}

// openDataDir returns the member's directory and identity, and initializes them on the first start.
func openDataDir(ctx context.Context, cfg *Config) (dataDir, identity, error) {
	dir, err := prepareDataDir(cfg.FS, cfg.DataDir)
	if err != nil {
		return dir, identity{}, err
	}
	if err := dir.finishRecovery(); err != nil {
		return dir, identity{}, err
	}
	id, err := dir.readIdentity()
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return dir, id, err
	}
	if db := dir.etcdDatabase(); exists(cfg.FS, db) {
		return dir, id, fmt.Errorf("%s belongs to an etcd: import it into another directory with `xebec snapshot restore %s`", cfg.DataDir, db)
	}
	// The directory is renamed into place only when complete, so this is not an interrupted
	// initialization.
	if dir.hasData() {
		return dir, id, fmt.Errorf("%w: %s is missing", errNoIdentity, dir.identity())
	}
	var seed seed
	if cfg.Join || len(cfg.JoinURLs) > 0 {
		seed.identity, err = findCluster(ctx, cfg)
	} else {
		seed.members, seed.identity.Member, err = cfg.first(ctx)
		seed.identity.Cluster = membership.ClusterID(seed.members)
	}
	if err == nil && seed.identity.hasRunBefore() {
		err = fmt.Errorf("%w: %s is empty, but the other members have seen this one run", errNoIdentity, cfg.DataDir)
	}
	if err != nil {
		return dir, identity{}, err
	}
	return dir, seed.identity, dir.create(seed)
}

// hasRunBefore reports whether this member has run before, which shows in its published client
// URLs.
func (id identity) hasRunBefore() bool {
	return slices.ContainsFunc(id.Members, func(m membership.Member) bool { return m.ID == id.Member && len(m.ClientURLs) > 0 })
}

// ClusterOf returns the cluster ID stored in a data directory, or 0 if the directory has no member
// yet.
func ClusterOf(path string) (uint64, error) {
	d := findDataDir(vfs.Default, path)
	for _, name := range []string{d.path, d.path + recoveredSuffix} {
		id, err := dataDir{fs: d.fs, path: name}.readIdentity()
		if !errors.Is(err, fs.ErrNotExist) {
			return id.Cluster, err
		}
	}
	return 0, nil
}

func exists(filesystem vfs.FS, path string) bool {
	_, err := filesystem.Stat(path)
	return err == nil
}

func (d dataDir) readIdentity() (identity, error) {
	var id identity
	file, err := d.fs.Open(d.identity())
	if err != nil {
		return id, err
	}
	defer file.Close()
	content, err := io.ReadAll(file)
	if errors.Is(err, syscall.EIO) {
		return id, fmt.Errorf("%w: read %s: %w", errNoIdentity, d.identity(), err)
	}
	if err != nil {
		return id, fmt.Errorf("read %s: %w", d.identity(), err)
	}
	body, _, summed := bytes.Cut(content, []byte(sumField)) // early versions had no checksum
	if summed && !bytes.Equal(content, sealIdentity(body)) {
		return id, fmt.Errorf("%w: %s: the checksum does not match", errNoIdentity, d.identity())
	}
	if err := json.Unmarshal(content, &id); err != nil || id.Member == 0 {
		return identity{}, fmt.Errorf("%w: %s: %q", errNoIdentity, d.identity(), content)
	}
	if id.Format > formatVersion {
		return id, fmt.Errorf("a newer version of this program wrote %s: it has format %d, and this one knows up to %d; start the newer version, or restore a snapshot",
			d.path, id.Format, formatVersion)
	}
	return id, nil
}

// errNoIdentity means that the member existed before, but its identity file is missing or damaged.
// The other members still know it.
var errNoIdentity = errors.New("the member's identity is lost")

// sumField starts the last field of an identity file, the checksum of everything before it.
const sumField = `,"sum":"`

// sealIdentity appends the checksum and the closing brace to body, an identity's JSON without that
// brace.
func sealIdentity(body []byte) []byte {
	return fmt.Appendf(nil, "%s%s%08x\"}\n", body, sumField, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
}

// seed is the initial content of a data directory.
type seed struct {
	identity
	members []membership.Member // the founding members; empty for a joining member
	// fill, if not nil, loads data into the new cluster's store. The store has applied no entry
	// when fill is called, and one when it returns.
	fill func(*store.Store) error
}

// firstEntry is the index of a new cluster's initial state. It is not 0, so that no follower can
// replicate the log without first receiving that state.
const firstEntry = 1

func (d dataDir) create(s seed) error { return d.prepare(s, "") }

// prepare builds the directory and renames it to d.path + suffix.
func (d dataDir) prepare(s seed, suffix string) error {
	final := d.path + suffix
	d.path += unfinished
	if err := d.fs.RemoveAll(d.path); err != nil {
		return fmt.Errorf("remove the leftovers of an interrupted start: %w", err)
	}
	if err := disk.MkdirAll(d.fs, d.path); err != nil {
		return err
	}
	if err := d.writeIdentity(s.identity); err != nil {
		return err
	}
	if len(s.members) > 0 {
		if err := d.found(s); err != nil {
			return fmt.Errorf("create the cluster's initial state: %w", err)
		}
	}
	if err := disk.SyncDir(d.fs, d.path); err != nil {
		return err
	}
	return d.rename(d.path, final)
}

// rename durably renames a complete directory.
func (d dataDir) rename(from, to string) error {
	if err := d.fs.Rename(from, to); err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return disk.SyncDir(d.fs, d.fs.PathDir(to))
}

func (d dataDir) writeIdentity(id identity) error {
	id.Format = formatVersion
	content, err := json.Marshal(id)
	if err != nil {
		return err
	}
	file, err := d.fs.Create(d.identity(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("write %s: %w", d.identity(), err)
	}
	_, err = file.Write(sealIdentity(bytes.TrimSuffix(content, []byte("}"))))
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", d.identity(), err)
	}
	return nil
}

// found bootstraps a new cluster's state: the store, the first snapshot, and a log that starts
// after it.
func (d dataDir) found(s seed) (err error) {
	state, err := store.Open(store.Config{FS: d.fs, Dir: d.store()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if s.fill != nil {
		if err := s.fill(state); err != nil {
			return err
		}
	}
	conf := &raftpb.ConfState{}
	for _, m := range s.members {
		conf.Voters = append(conf.Voters, m.ID)
	}
	records, err := firstRecords(s.identity.Cluster, s.members, conf)
	if err != nil {
		return err
	}
	// Imported state contains the records of the old cluster's members. Delete those, but keep the
	// users and roles.
	for name := range state.Records("") {
		if _, kept := records[name]; !kept && !strings.HasPrefix(name, auth.Records) {
			records[name] = nil
		}
	}
	if err := state.SetRecords(state.Applied()+firstEntry, records); err != nil {
		return err
	}
	confBytes, err := proto.Marshal(conf)
	if err != nil {
		return err
	}
	view, err := state.Snapshot()
	if err != nil {
		return err
	}
	defer view.Close()
	snapshots, err := snapshot.OpenDir(snapshot.Config{FS: d.fs, Dir: d.snapshots()})
	if err != nil {
		return err
	}
	meta := snapshot.Meta{
		Index: view.Index(), Term: 1, Revision: int64(view.Revision()), ConfState: confBytes,
		ClusterID: s.identity.Cluster, Time: time.Now(),
	}
	if _, err := snapshots.Create(meta, func(w io.Writer) error { return writeTo(view, w) }); err != nil {
		return err
	}
	log, _, err := wal.Open(wal.Config{FS: d.fs, Dir: d.wal()})
	if err != nil {
		return err
	}
	return errors.Join(log.Reset(meta.Index, meta.Term), log.Close())
}

package etcd

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/expiry"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
)

// replica is the replicated state without a cluster: a snapshot, plus later entries applied by the
// same code as on a running member. It rebuilds a state that no member has any more, in a temporary
// directory.
type replica struct {
	*machine
	fs      vfs.FS
	dir     string
	storage raftnode.Storage
	// until is the revision at which the replica stops, even in the middle of an entry. 0 means no
	// limit.
	until kv.Revision
}

// newMachine returns a store as raft's state machine, for use without a Member.
func newMachine(s *store.Store) (*machine, error) {
	access, err := newAccess(&Config{Clock: systemClock{}}, s)
	if err != nil {
		return nil, err
	}
	return &machine{
		Store: s, access: access, alarms: newAlarms(s), leases: expiry.New(s, time.Now), marks: newMarks(), membersChanged: func(membership.List) {},
	}, nil
}

// openReplica creates a replica from a snapshot, which it reads to the end. It deletes the previous
// content of dir.
func openReplica(fs vfs.FS, dir string, meta raftnode.SnapshotMeta, snapshot io.ReadCloser) (*replica, error) {
	if err := fs.RemoveAll(dir); err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	s, err := store.Open(store.Config{FS: fs, Dir: dir})
	if err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	r := &replica{fs: fs, dir: dir}
	if r.machine, err = newMachine(s); err != nil {
		return nil, errors.Join(err, snapshot.Close(), s.Close())
	}
	r.storage = raftnode.Storage{StateMachine: r, Snapshots: oneSnapshot{meta: meta, content: snapshot}}
	if _, err := r.storage.Restore(&raftpb.SnapshotMetadata{Index: &meta.Index, Term: &meta.Term}); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// oneSnapshot is a raftnode.Snapshots that holds only the replica's initial snapshot.
type oneSnapshot struct {
	raftnode.Snapshots // nil: nothing is saved or sent
	meta               raftnode.SnapshotMeta
	content            io.ReadCloser
}

func (s oneSnapshot) Open(uint64) (raftnode.SnapshotMeta, io.ReadCloser, error) {
	return s.meta, s.content, nil
}

// Close closes the replica and deletes its directory.
func (r *replica) Close() error { return errors.Join(r.Store.Close(), r.fs.RemoveAll(r.dir)) }

// follow applies the next entries. It returns false once the replica has reached until.
func (r *replica) follow(entries []*raftpb.Entry) (bool, error) {
	for i := range entries {
		if r.stopped() {
			return false, nil
		}
		if _, err := r.storage.Apply(entries[i:i+1], 0, nil); err != nil {
			return false, err
		}
	}
	return !r.stopped(), nil
}

func (r *replica) stopped() bool { return r.until > 0 && r.Revision() >= r.until }

// Apply implements raftnode.StateMachine. An entry that might pass until is authorized as a whole,
// as it was on the members, and then applied one command at a time.
func (r *replica) Apply(_ uint64, proposals [][]byte) ([]any, error) {
	if r.until == 0 || r.Revision()+kv.Revision(len(proposals)) <= r.until { // a command creates at most one revision
		return r.machine.Apply(r.Applied()+1, proposals)
	}
	w, err := r.access.judge(r.Store, r.alarms.Load(), proposals)
	if err != nil {
		return nil, err
	}
	for _, c := range w.commands {
		if r.stopped() {
			return nil, nil
		}
		if _, err := r.Store.Apply(r.Applied()+1, [][]byte{c}); err != nil {
			return nil, err
		}
	}
	r.access.state = w.State
	r.alarms.applied(r.Store, w.commands)
	return nil, nil
}

// ApplyConf implements raftnode.StateMachine.
func (r *replica) ApplyConf(_ uint64, change raftnode.ConfChange, cs *raftpb.ConfState) error {
	return r.machine.ApplyConf(r.Applied()+1, change, cs)
}

// found copies the replica's keys, history, leases and users into the store of a new cluster. For
// skip, see Restore.Skip.
func (r *replica) found(s *store.Store, skip kv.Revision) error {
	view, err := r.Store.Export()
	if err != nil {
		return err
	}
	defer view.Close()
	leases, err := view.Leases()
	if err != nil {
		return err
	}
	state := store.Import{Changes: view.History(), Leases: leases, CompactRevision: view.CompactRevision(), Skip: skip}
	records := maps.Collect(r.Records(auth.Records))
	maps.Insert(records, r.Records(recordBackupMount))
	return begin(s, &state, records)
}

// begin fills the store of a new cluster, which then has one entry applied.
func begin(s *store.Store, state *store.Import, records map[string][]byte) error {
	in := pipe(state)
	err := s.Restore(in)
	if err := errors.Join(err, in.Close()); err != nil {
		return err
	}
	return s.SetRecords(s.Applied()+1, records)
}

// pipe returns a reader for the output of from. Close stops the writer and waits for it.
func pipe(from io.WriterTo) io.ReadCloser {
	in, out := io.Pipe()
	p := &piped{PipeReader: in, written: make(chan struct{})}
	go func() {
		defer close(p.written)
		_, err := from.WriteTo(out)
		out.CloseWithError(err)
	}()
	return p
}

type piped struct {
	*io.PipeReader
	written chan struct{}
}

func (p *piped) Close() error {
	err := p.PipeReader.Close()
	<-p.written
	if err != nil {
		return fmt.Errorf("end a stream: %w", err)
	}
	return nil
}

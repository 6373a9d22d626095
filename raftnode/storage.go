package raftnode

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Storage is a member's persistent state. Its methods perform a Core's appends and applies. The
// caller decides when and where they run: Append on one goroutine, and Apply, Restore, View and
// Trim on another.
//
// A received snapshot is installed in an order that is safe against a crash at any point:
//
//  1. The stream is saved as a file. After a crash here, the file is unused and harmless.
//  2. The log is reset to the snapshot's index. After a crash here, the state machine is behind the
//     start of the log, and Recover restores it from the file.
//  3. The state machine is restored. A crash during this step is repaired in the same way.
type Storage struct {
	Log          Log
	StateMachine StateMachine
	Snapshots    Snapshots

	applied SnapshotMeta
	terms   []termStart // term boundaries of the applied entries still in the log, ascending
	synced  struct{ term, vote uint64 }
}

type termStart struct{ index, term uint64 }

// Recover reconciles the state machine with the log after a restart or crash, and returns the
// fields of CoreConfig that describe them.
func (s *Storage) Recover(r Recovered) (CoreConfig, error) {
	applied, last := s.StateMachine.Applied(), r.Start+uint64(len(r.Entries))
	if applied > last {
		return CoreConfig{}, fmt.Errorf("%w: %w: the state machine has applied entry %d but the log ends at %d", ErrDisk, ErrLost, applied, last)
	}
	if applied < r.Start {
		if err := s.restoreNewest(&r); err != nil {
			return CoreConfig{}, err
		}
		last = r.Start + uint64(len(r.Entries))
	} else {
		s.applied = SnapshotMeta{Index: applied, Term: termAt(&r, applied), ConfState: s.StateMachine.ConfState()}
	}
	s.terms = []termStart{{r.Start, r.StartTerm}}
	for _, e := range r.Entries {
		if e.GetIndex() <= s.applied.Index {
			s.noteTerm(e)
		}
	}
	// The commit index on disk is only a hint. Everything applied was committed, and a torn write
	// may have removed entries from the end of the log.
	hs := &raftpb.HardState{
		Term:   proto.Uint64(max(r.HardState.GetTerm(), termAt(&r, last))),
		Vote:   proto.Uint64(r.HardState.GetVote()),
		Commit: proto.Uint64(min(max(r.HardState.GetCommit(), s.applied.Index), last)),
	}
	s.synced.term, s.synced.vote = r.HardState.GetTerm(), r.HardState.GetVote()
	return CoreConfig{HardState: hs, Entries: r.Entries, Start: r.Start, StartTerm: r.StartTerm, Applied: s.applied}, nil
}

// restoreNewest restores a state machine that is behind the start of the log from the newest
// snapshot, which must cover the gap.
func (s *Storage) restoreNewest(r *Recovered) error {
	meta, file, err := s.Snapshots.Open(0)
	if errors.Is(err, fs.ErrNotExist) || err == nil && meta.Index < r.Start {
		if err == nil {
			file.Close()
		}
		return fmt.Errorf("%w: %w: the log starts after entry %d, the state machine stands at %d, and no snapshot closes the gap", ErrDisk, ErrLost, r.Start, s.StateMachine.Applied())
	}
	if err != nil {
		return fmt.Errorf("%w: open the newest snapshot: %w", ErrDisk, err)
	}
	// A snapshot contains only committed entries. If the log conflicts with it or ends before it,
	// the log is obsolete and must be reset first. Otherwise a crash could leave the state machine
	// ahead of the log, which would look like data loss. The snapshot is read to its end, and so
	// verified, before the log is discarded.
	if meta.Index > r.Start+uint64(len(r.Entries)) || termAt(r, meta.Index) != meta.Term {
		_, err := io.Copy(io.Discard, file)
		if err := errors.Join(err, file.Close()); err != nil {
			return fmt.Errorf("%w: verify the snapshot of entry %d: %w", ErrDisk, meta.Index, err)
		}
		if err := s.Log.Reset(meta.Index, meta.Term); err != nil {
			return fmt.Errorf("%w: %w", ErrDisk, err)
		}
		r.Start, r.StartTerm, r.Entries = meta.Index, meta.Term, nil
		if meta, file, err = s.Snapshots.Open(meta.Index); err != nil {
			return fmt.Errorf("%w: open the newest snapshot again: %w", ErrDisk, err)
		}
	}
	defer file.Close()
	if err := s.StateMachine.Restore(meta, file); err != nil {
		return fmt.Errorf("%w: restore the snapshot of entry %d: %w", ErrDisk, meta.Index, err)
	}
	s.applied = meta
	return nil
}

func termAt(r *Recovered, index uint64) uint64 {
	if index <= r.Start {
		return r.StartTerm
	}
	return r.Entries[index-r.Start-1].GetTerm()
}

// Append makes a Core's appends durable with a single sync. Their responses may be sent only
// afterwards. The caller must then pass any snapshots among them to Restore.
func (s *Storage) Append(appends []*raftpb.Message) error {
	sync := false
	for _, m := range appends {
		if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
			if err := s.Log.Reset(meta.GetIndex(), meta.GetTerm()); err != nil {
				return fmt.Errorf("%w: reset the log after entry %d: %w", ErrDisk, meta.GetIndex(), err)
			}
		}
		var hs *raftpb.HardState
		if m.Term != nil && m.Vote != nil { // raft sets term, vote and commit if any of them changed
			hs = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: proto.Uint64(m.GetCommit())}
			// A change of the commit index alone needs no sync, because it can be relearned. It
			// reaches the disk with the next entries.
			sync = sync || m.GetTerm() != s.synced.term || m.GetVote() != s.synced.vote
			s.synced.term, s.synced.vote = m.GetTerm(), m.GetVote()
		}
		sync = sync || len(m.GetEntries()) > 0 || mustSync(m)
		if hs == nil && len(m.GetEntries()) == 0 {
			continue
		}
		if err := s.Log.Append(hs, m.GetEntries()); err != nil {
			return fmt.Errorf("%w: append to the log: %w", ErrDisk, err)
		}
	}
	if !sync {
		return nil
	}
	if err := s.Log.Sync(); err != nil {
		return fmt.Errorf("%w: sync the log: %w", ErrDisk, err)
	}
	return nil
}

// Result is the outcome of one of this member's proposals.
type Result struct {
	Sequence uint64
	Value    any
	Err      error // from Apply, only ErrMembership; a Node adds timeouts and other failures
}

// Apply applies committed entries and returns the results of those commands that session proposed.
func (s *Storage) Apply(entries []*raftpb.Entry, session uint64, results []Result) ([]Result, error) {
	for _, e := range entries {
		if e.GetIndex() != s.applied.Index+1 {
			return results, fmt.Errorf("entry %d comes after %d", e.GetIndex(), s.applied.Index)
		}
		var err error
		if e.GetType() == raftpb.EntryNormal {
			results, err = s.applyCommands(e, session, results)
		} else {
			results, err = s.applyConfChange(e, session, results)
		}
		if err != nil {
			return results, fmt.Errorf("%w: apply entry %d: %w", ErrDisk, e.GetIndex(), err)
		}
		s.applied.Index, s.applied.Term = e.GetIndex(), e.GetTerm()
		s.noteTerm(e)
	}
	return results, nil
}

func (s *Storage) applyCommands(e *raftpb.Entry, session uint64, results []Result) ([]Result, error) {
	var env envelope
	if len(e.GetData()) > 0 { // a new leader begins with an empty entry
		var err error
		if env, err = decodeEnvelope(e.GetData()); err != nil {
			return results, err
		}
	}
	values, err := s.StateMachine.Apply(e.GetIndex(), env.Commands)
	if err != nil {
		return results, err
	}
	if env.Origin == session {
		for i, v := range values {
			results = append(results, Result{Sequence: env.First + uint64(i), Value: v})
		}
	}
	return results, nil
}

func (s *Storage) applyConfChange(e *raftpb.Entry, session uint64, results []Result) ([]Result, error) {
	env, change, cc, err := decodeConfChange(e.GetData())
	if err != nil {
		return results, err
	}
	next, refused := nextConfState(s.applied.ConfState, cc)
	if refused != nil {
		_, err = s.StateMachine.Apply(e.GetIndex(), nil)
	} else {
		s.applied.ConfState = next
		err = s.StateMachine.ApplyConf(e.GetIndex(), change, next)
	}
	if err == nil && env.Origin == session {
		results = append(results, Result{Sequence: env.First, Err: refused})
	}
	return results, err
}

func (s *Storage) noteTerm(e *raftpb.Entry) {
	if e.GetTerm() != s.terms[len(s.terms)-1].term {
		s.terms = append(s.terms, termStart{e.GetIndex(), e.GetTerm()})
	}
}

// Restore restores the state machine from the file of a snapshot that was passed to Append. It
// opens the file by index, because there may be newer files that a former leader sent and raft
// ignored.
func (s *Storage) Restore(want *raftpb.SnapshotMetadata) (SnapshotMeta, error) {
	meta, file, err := s.Snapshots.Open(want.GetIndex())
	if err != nil {
		return SnapshotMeta{}, fmt.Errorf("%w: open the received snapshot: %w", ErrDisk, err)
	}
	defer file.Close()
	if err := s.StateMachine.Restore(meta, file); err != nil {
		return SnapshotMeta{}, fmt.Errorf("%w: restore the snapshot of entry %d: %w", ErrDisk, meta.Index, err)
	}
	s.applied = meta
	s.terms = []termStart{{meta.Index, meta.Term}}
	return meta, nil
}

// View returns the current state for a snapshot.
func (s *Storage) View() (SnapshotMeta, View, error) {
	view, err := s.StateMachine.Snapshot()
	if err != nil {
		return SnapshotMeta{}, nil, fmt.Errorf("%w: snapshot the state machine: %w", ErrDisk, err)
	}
	return s.applied, view, nil
}

// Trim computes which entries are covered both by the snapshot file at index and by the durable
// part of the state machine, and returns a function that discards them from the log. That function
// blocks on disk I/O and may run on any goroutine.
func (s *Storage) Trim(index uint64) (forget func() error) {
	index = min(index, s.StateMachine.Durable())
	i := len(s.terms) - 1
	for i >= 0 && s.terms[i].index > index {
		i--
	}
	if i < 0 {
		return func() error { return nil } // before the log's start
	}
	s.terms = s.terms[i:]
	term := s.terms[0].term
	return func() error {
		if err := s.Log.Trim(index, term); err != nil {
			return fmt.Errorf("%w: trim the log: %w", ErrDisk, err)
		}
		return nil
	}
}

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Tests how a member recovers from the files that a crash or data loss leaves.
func TestRecover(t *testing.T) {
	for _, tc := range []struct {
		name             string
		start, startTerm uint64   // of the log
		terms            []uint64 // of the entries after it
		applied          uint64   // by the state machine
		snapshot, term   uint64   // the newest file
		want             string   // start, last index and applied index, or a part of the error
	}{
		{name: "a member that joins", want: "0 0 0"},
		{name: "a first member", start: 1, startTerm: 1, applied: 1, want: "1 1 1"},
		{name: "the state machine has forgotten its last entries", start: 1, startTerm: 1, terms: []uint64{2, 2, 2}, applied: 2, want: "1 4 2"},
		{name: "a snapshot came and the log was started anew", start: 9, startTerm: 3, applied: 4, snapshot: 9, term: 3, want: "9 9 9"},
		{name: "and went on", start: 9, startTerm: 3, terms: []uint64{3, 4}, applied: 4, snapshot: 9, term: 3, want: "9 11 9"},
		{name: "a snapshot came and nothing else happened", start: 1, startTerm: 1, terms: []uint64{2, 2}, applied: 3, snapshot: 9, term: 3, want: "1 3 3"},
		{name: "the state was lost", start: 5, startTerm: 2, terms: []uint64{2, 3, 3}, snapshot: 7, term: 3, want: "5 8 7"},
		{name: "the state was lost, the log ends before the snapshot", start: 5, startTerm: 2, terms: []uint64{2}, snapshot: 9, term: 3, want: "9 9 9"},
		{name: "the state was lost, the log has what was never committed", start: 5, startTerm: 2, terms: []uint64{2, 2, 2}, snapshot: 7, term: 3, want: "7 7 7"},
		{name: "the state was lost and the snapshot is too old", start: 5, startTerm: 2, snapshot: 4, term: 2, want: "no snapshot closes the gap"},
		{name: "the state and all snapshots were lost", start: 5, startTerm: 2, want: "no snapshot closes the gap"},
		{name: "the log was lost", applied: 4, want: "lost data that it had acknowledged"},
		{name: "the log's end was lost", start: 1, startTerm: 1, terms: []uint64{2}, applied: 4, want: "lost data that it had acknowledged"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := &disk{log: Recovered{Start: tc.start, StartTerm: tc.startTerm}, state: state{Index: tc.applied}}
			for i, term := range tc.terms {
				d.log.Entries = append(d.log.Entries, &raftpb.Entry{Index: proto.Uint64(tc.start + 1 + uint64(i)), Term: &term})
			}
			if tc.snapshot > 0 {
				d.save(t, tc.snapshot, tc.term)
			}
			s := Storage{Log: d, StateMachine: d, Snapshots: snapshots{d}}
			cfg, err := s.Recover(d.log)
			if err != nil {
				if !errors.Is(err, ErrDisk) || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("got the error %v, want %q", err, tc.want)
				}
				return
			}
			got := fmt.Sprint(cfg.Start, cfg.Start+uint64(len(cfg.Entries)), cfg.Applied.Index)
			if got != tc.want || d.state.Index != cfg.Applied.Index || d.log.Start != cfg.Start {
				t.Errorf("got %s, state machine at %d, log after %d; want %s", got, d.state.Index, d.log.Start, tc.want)
			}
		})
	}
}

// A crash while restoring a snapshot that is newer than the log leaves a member that can start. The
// log never ends before the state machine.
func TestRecoverCrash(t *testing.T) {
	d := &disk{log: Recovered{Start: 5, StartTerm: 2}}
	d.save(t, 9, 3)
	s := Storage{Log: d, StateMachine: crashing{d}, Snapshots: snapshots{d}}
	if _, err := s.Recover(d.log); !errors.Is(err, errCrash) || d.log.Start != 9 {
		t.Errorf("the log starts after %d: %v", d.log.Start, err)
	}
	s = Storage{Log: d, StateMachine: d, Snapshots: snapshots{d}}
	if cfg, err := s.Recover(d.log); err != nil || cfg.Applied.Index != 9 {
		t.Errorf("recovered %+v: %v", cfg.Applied, err)
	}
}

// crashing is a disk whose state machine dies when it has restored a snapshot.
type crashing struct{ *disk }

var errCrash = errors.New("crash")

func (c crashing) Restore(meta SnapshotMeta, r io.Reader) error {
	return errors.Join(c.disk.Restore(meta, r), errCrash)
}

// A former leader's snapshot arrived too late for raft, and its file is newer than the one that
// raft accepted.
func TestRestoreTakesTheAcceptedSnapshot(t *testing.T) {
	d := &disk{}
	d.save(t, 35, 5)
	d.save(t, 36, 4)
	s := Storage{Log: d, StateMachine: d, Snapshots: snapshots{d}}
	meta, err := s.Restore(&raftpb.SnapshotMetadata{Index: proto.Uint64(35)})
	if meta.Index != 35 || d.state.Index != 35 || err != nil {
		t.Errorf("restored %+v: %v", meta, err)
	}
}

func (d *disk) save(t *testing.T, index, term uint64) {
	t.Helper()
	if _, err := (snapshots{d}).Save(context.Background(), SnapshotMeta{Index: index, Term: term}, &state{Index: index}); err != nil {
		t.Fatal(err)
	}
}

package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"io/fs"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// disk is what a test member keeps when it is killed: a log, a state machine and the newest
// snapshot, in memory.
type disk struct {
	mu        sync.Mutex
	log       Recovered
	staged    []func(*Recovered)
	fail      error // of the next Sync and all after it
	state     state
	files     [][]byte // snapshots, the newest last
	snapshots int      // received from other members
}

// state is the test's state machine: the list of all commands.
type state struct {
	Index     uint64
	Commands  []string
	ConfState []byte
}

func (d *disk) Append(hs *raftpb.HardState, entries []*raftpb.Entry) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.staged = append(d.staged, func(r *Recovered) {
		if hs != nil {
			r.HardState = hs
		}
		if len(entries) > 0 {
			r.Entries = append(r.Entries[:entries[0].GetIndex()-r.Start-1], entries...)
		}
	})
	return d.fail
}

func (d *disk) Sync() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail != nil {
		return d.fail
	}
	for _, f := range d.staged {
		f(&d.log)
	}
	d.staged = nil
	return nil
}

func (d *disk) Trim(index, term uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index > d.log.Start {
		d.log.Entries = slices.Clone(d.log.Entries[index-d.log.Start:])
		d.log.Start, d.log.StartTerm = index, term
	}
	return nil
}

func (d *disk) Reset(index, term uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log.Start, d.log.StartTerm, d.log.Entries = index, term, nil
	return nil
}

func (d *disk) Apply(index uint64, commands [][]byte) ([]any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state.Index = index
	var results []any
	for _, c := range commands {
		d.state.Commands = append(d.state.Commands, string(c))
		results = append(results, len(d.state.Commands))
	}
	return results, nil
}

func (d *disk) ApplyConf(index uint64, _ ConfChange, cs *raftpb.ConfState) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state.Index = index
	d.state.ConfState, err = proto.Marshal(cs)
	return err
}

func (d *disk) Applied() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state.Index
}

func (d *disk) Durable() uint64 { return d.Applied() }

func (d *disk) ConfState() *raftpb.ConfState {
	d.mu.Lock()
	defer d.mu.Unlock()
	cs := new(raftpb.ConfState)
	if err := proto.Unmarshal(d.state.ConfState, cs); err != nil {
		panic(err)
	}
	return raftpb.EnsureConfState(cs)
}

func (d *disk) Snapshot() (View, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	view := d.state
	view.Commands = slices.Clone(view.Commands)
	return &view, nil
}

func (s *state) WriteTo(w io.Writer) (int64, error) { return 0, json.NewEncoder(w).Encode(s) }
func (s *state) Close() error                       { return nil }

func (d *disk) Restore(_ SnapshotMeta, r io.Reader) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state = state{}
	return json.NewDecoder(r).Decode(&d.state)
}

// snapshots is the disk as Snapshots.
type snapshots struct{ *disk }

func (s snapshots) Encode(w io.Writer, meta SnapshotMeta, view View) error {
	if err := binary.Write(w, binary.LittleEndian, meta.Term); err != nil {
		return err
	}
	_, err := view.WriteTo(w)
	return err
}

func (s snapshots) Save(_ context.Context, meta SnapshotMeta, view View) (int64, error) {
	var b bytes.Buffer
	if err := s.Encode(&b, meta, view); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, b.Bytes())
	return int64(b.Len()), nil
}

func (s snapshots) Receive(r io.Reader) (SnapshotMeta, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return SnapshotMeta{}, err
	}
	s.mu.Lock()
	s.files = append(s.files, b)
	s.disk.snapshots++
	s.mu.Unlock()
	meta, _, err := s.Open(0)
	return meta, err
}

func (s snapshots) Open(index uint64) (SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, file := range slices.Backward(s.files) {
		var st state
		if err := json.Unmarshal(file[8:], &st); err != nil {
			return SnapshotMeta{}, nil, err
		}
		if index == 0 || index == st.Index {
			cs := new(raftpb.ConfState)
			err := proto.Unmarshal(st.ConfState, cs)
			return SnapshotMeta{Index: st.Index, Term: binary.LittleEndian.Uint64(file), ConfState: cs}, io.NopCloser(bytes.NewReader(file[8:])), err
		}
	}
	return SnapshotMeta{}, nil, fs.ErrNotExist
}

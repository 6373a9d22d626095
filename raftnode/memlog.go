package raftnode

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// memlog is the in-memory copy of the log that raft reads. It holds durable entries, from the
// oldest that a follower may still need to the newest. It implements raft.Storage and, like the
// Core, is not safe for concurrent use.
//
// Invariant: start <= applied, so a follower that needs an entry before start can be sent a
// snapshot of the state machine.
type memlog struct {
	hardState *raftpb.HardState
	confState *raftpb.ConfState // the initial configuration; raft reads it only once
	start     uint64            // index before the first entry
	startTerm uint64
	entries   []*raftpb.Entry // entries[i] has index start+1+i; shared, so never overwritten
	held      logSize
	// snapshot returns the metadata of a snapshot taken now.
	snapshot func() SnapshotMeta
}

// entryOverhead is the approximate memory use of an entry, excluding its data.
const entryOverhead = 96

func entryBytes(e *raftpb.Entry) int64 { return int64(len(e.GetData())) + entryOverhead }

// logSize is the size of some entries, or a limit on it.
type logSize struct {
	bytes    int64
	commands uint64
}

func atMost(bytes int64) logSize { return logSize{bytes, math.MaxUint64} }

func (s logSize) exceeds(limit logSize) bool {
	return s.bytes > limit.bytes || s.commands > limit.commands
}

func (s *logSize) add(e *raftpb.Entry) {
	s.bytes, s.commands = s.bytes+entryBytes(e), s.commands+commandsIn(e)
}

func (s *logSize) remove(e *raftpb.Entry) {
	s.bytes, s.commands = s.bytes-entryBytes(e), s.commands-commandsIn(e)
}

func commandsIn(e *raftpb.Entry) uint64 {
	if e.GetType() != raftpb.EntryNormal {
		return 0
	}
	_, commands, _, _ := decodeHeader(e.GetData()) // an empty entry has none
	return commands
}

func (l *memlog) last() uint64 { return l.start + uint64(len(l.entries)) }

// append adds entries that have become durable. They replace any existing ones from the index of
// the first.
func (l *memlog) append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	if skip := l.start + 1 - min(l.start+1, entries[0].GetIndex()); skip > 0 { // trimmed or replaced by a snapshot meanwhile
		if skip >= uint64(len(entries)) {
			return
		}
		entries = entries[skip:]
	}
	keep := entries[0].GetIndex() - l.start - 1
	for _, e := range l.entries[keep:] {
		l.held.remove(e)
	}
	if keep < uint64(len(l.entries)) {
		l.entries = l.entries[:keep:keep] // the next append copies
	}
	for _, e := range entries {
		l.held.add(e)
	}
	l.entries = append(l.entries, entries...)
}

// trim drops entries up to the index applied, while the log exceeds limit.
func (l *memlog) trim(applied uint64, limit logSize) {
	n := 0
	for l.held.exceeds(limit) && l.start+uint64(n) < applied && n < len(l.entries) {
		l.held.remove(l.entries[n])
		n++
	}
	if n == 0 {
		return
	}
	l.startTerm = l.entries[n-1].GetTerm()
	l.start += uint64(n)
	l.entries = l.entries[n:]
	// In a growing log, append eventually reallocates the array and frees the dropped prefix. This
	// copy handles a log that does not grow.
	if cap(l.entries) > 2*len(l.entries)+1024 || len(l.entries) == 0 {
		l.entries = slices.Clone(l.entries)
	}
}

func (l *memlog) reset(index, term uint64) {
	l.start, l.startTerm, l.entries, l.held = index, term, nil, logSize{}
}

func (l *memlog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hardState, l.confState, nil
}

func (l *memlog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	switch {
	case lo <= l.start:
		return nil, raft.ErrCompacted
	case hi > l.last()+1:
		return nil, raft.ErrUnavailable
	}
	entries := l.entries[lo-l.start-1 : hi-l.start-1]
	size := uint64(0)
	for i, e := range entries {
		size += uint64(entryBytes(e))
		if size > maxSize && i > 0 {
			entries = entries[:i]
			break
		}
	}
	return slices.Clip(entries), nil
}

func (l *memlog) Term(index uint64) (uint64, error) {
	switch {
	case index < l.start:
		return 0, raft.ErrCompacted
	case index == l.start:
		return l.startTerm, nil
	case index > l.last():
		return 0, raft.ErrUnavailable
	}
	return l.entries[index-l.start-1].GetTerm(), nil
}

func (l *memlog) LastIndex() (uint64, error) { return l.last(), nil }

func (l *memlog) FirstIndex() (uint64, error) { return l.start + 1, nil }

// Snapshot returns only the metadata of a snapshot. The data is read from the state machine when
// the snapshot is sent.
func (l *memlog) Snapshot() (*raftpb.Snapshot, error) {
	meta := l.snapshot()
	if meta.Index == 0 || meta.Index < l.start {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return meta.message(), nil
}

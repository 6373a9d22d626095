package wal

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// Recovered is what the log held when it was opened.
type Recovered struct {
	// HardState is the last hard state appended, or nil if there was none. It is never behind the
	// start of the log: a snapshot contains only committed entries, so Commit is at least Start and
	// Term is at least StartTerm.
	HardState *raftpb.HardState
	// Entries are those after Start, without a gap.
	Entries []*raftpb.Entry
	// Start and StartTerm identify the entry before the first, as set by the last Trim or Reset.
	// They are zero if there was neither.
	Start, StartTerm uint64
}

// replay applies the changes of all records in order, to produce the final state and entries.
// entries ends just before state.next. Older entries may have been in segments that were released.
type replay struct {
	state
	entries []*raftpb.Entry
	// newest holds the highest entry index in each segment so far, ignoring entries before a reset.
	newest []uint64
	slots  entrySlots
}

// apply applies the changes of one record. An error means that the record is inconsistent with the
// earlier ones, which cannot happen in an intact log.
func (r *replay) apply(payload []byte) error {
	for len(payload) > 0 {
		c, rest, err := decodeChange(payload)
		if err != nil {
			return err
		}
		payload = rest
		if len(r.newest) == 0 && c.kind != changeOpening {
			return errors.New("the segment does not begin with an opening")
		}
		switch c.kind {
		case changeOpening:
			err = r.open(c.state)
		case changeHardState:
			r.term, r.vote, r.commit = c.state.term, c.state.vote, c.state.commit
		case changeEntry:
			if err = r.checkEntry(c.entry.index); err == nil {
				r.replaceFrom(c.entry.index)
				r.entries = append(r.entries, r.slots.entry(&c))
				r.next++
				newest := &r.newest[len(r.newest)-1]
				*newest = max(*newest, c.entry.index)
			}
		case changeTrim:
			err = r.trim(c.entry.index, c.entry.term)
		case changeReset:
			r.reset(c.entry.index, c.entry.term)
			r.entries = nil
			clear(r.newest)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// open handles a segment's opening record. In the first segment it initializes the state, and in
// later ones it must match the state.
func (r *replay) open(s state) error {
	if s.next <= s.start {
		return fmt.Errorf("the log would end at entry %d, before its start %d", s.next-1, s.start)
	}
	if len(r.newest) > 0 && r.state != s {
		return fmt.Errorf("the segment continues another log: it expects %+v, the segments before it end with %+v", s, r.state)
	}
	r.state = s
	r.newest = append(r.newest, 0)
	return nil
}

// replaceFrom drops the entries from index on.
func (r *replay) replaceFrom(index uint64) {
	drop := min(r.next-index, uint64(len(r.entries)))
	r.entries = r.entries[:uint64(len(r.entries))-drop]
	r.next = index
}

func (r *replay) trim(index, term uint64) error {
	if err := r.state.trim(index, term); err != nil {
		return err
	}
	if keep := r.next - 1 - index; keep < uint64(len(r.entries)) {
		r.entries = r.entries[uint64(len(r.entries))-keep:]
	}
	return nil
}

// recovered is the result after the last record.
func (r *replay) recovered() (*Recovered, error) {
	if held := uint64(len(r.entries)); held != r.next-1-r.start {
		return nil, fmt.Errorf("entries %d to %d are missing", r.start+1, r.next-1-held)
	}
	rec := &Recovered{Entries: r.entries, Start: r.start, StartTerm: r.startTerm}
	term, vote, commit := r.term, r.vote, r.commit
	if term < r.startTerm {
		// The member learned of this term from the snapshot at the start of the log. It cannot have
		// voted in it, because a vote is sent only after its hard state is durable.
		term, vote = r.startTerm, 0
	}
	commit = max(commit, r.start)
	if term != 0 || vote != 0 || commit != 0 {
		rec.HardState = &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
	}
	return rec, nil
}

// checkEntry returns an error if an entry with this index cannot be appended.
func (s *state) checkEntry(index uint64) error {
	if index <= s.start {
		return fmt.Errorf("entry %d is not after the start of the log, %d", index, s.start)
	}
	if index > s.next {
		return fmt.Errorf("entry %d leaves a gap after entry %d", index, s.next-1)
	}
	return nil
}

func (s *state) trim(index, term uint64) error {
	if index < s.start || index >= s.next {
		return fmt.Errorf("entry %d is not in the log, which holds %d to %d", index, s.start+1, s.next-1)
	}
	s.start, s.startTerm = index, term
	return nil
}

func (s *state) reset(index, term uint64) {
	s.start, s.startTerm, s.next = index, term, index+1
}

// entrySlots allocates recovered entries in batches. A raftpb.Entry has pointer fields, so each
// would otherwise take four allocations. Batches are small because one live entry keeps the data of
// its whole batch in memory.
type entrySlots []struct {
	entry       raftpb.Entry
	term, index uint64
	kind        raftpb.EntryType
}

func (s *entrySlots) entry(c *change) *raftpb.Entry {
	if len(*s) == 0 {
		*s = make(entrySlots, 16)
	}
	slot := &(*s)[0]
	*s = (*s)[1:]
	slot.term, slot.index, slot.kind = c.entry.term, c.entry.index, c.entry.kind
	slot.entry.Term, slot.entry.Index, slot.entry.Type = &slot.term, &slot.index, &slot.kind
	slot.entry.Data = c.entry.data
	return &slot.entry
}

package store

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// maxVerdicts bounds a reader's cache of streams.
const maxVerdicts = 20_000

// Selection says which lines to read. The zero value selects all.
type Selection struct {
	Since, Until time.Time // Until is exclusive.
	// Stream reports whether a stream is selected, and from which time on.
	Stream func(*Stream) (since time.Time, ok bool)
	// Text reports whether a line is selected. After the deadline it may return anything.
	Text func(text []byte, deadline time.Time) bool
	// Contains lists texts that every line which Text selects contains, but for the case of ASCII
	// letters, as it is or in its [Plain] form. Chunks without them are not read.
	Contains [][]byte
	// Context also returns the lines that Text rejects, and marks them.
	Context bool
	// MaxWork bounds the time that a call spends reading and matching; 0: no bound.
	MaxWork time.Duration
}

// reader applies a selection to chunks, for one call.
type reader struct {
	Selection
	store        *Store
	since, until int64
	verdicts     map[streamHash]verdict
	entries      []Entry // reused for each chunk

	workLeft time.Duration
	deadline time.Time // during work
}

type verdict struct {
	stream *Stream // nil: not selected
	since  int64
}

func (s *Store) newReader(selection Selection) *reader {
	r := &reader{Selection: selection, store: s, until: maxTime + 1, verdicts: map[streamHash]verdict{}, workLeft: selection.MaxWork}
	// Lines may be on disk for a while after they have expired.
	r.since = max(Nanos(r.Since), Nanos(time.Now().Add(-s.MaxAge)))
	if !r.Until.IsZero() {
		r.until = Nanos(r.Until)
	}
	if r.MaxWork == 0 {
		r.workLeft = maxTime
	}
	return r
}

// work runs f and charges its time to MaxWork. The time that a caller takes for a line is free.
func (r *reader) work(ctx context.Context, f func() error) error {
	r.deadline = time.Now().Add(r.workLeft)
	err := f()
	if r.workLeft = time.Until(r.deadline); r.workLeft <= 0 {
		return fmt.Errorf("the search was stopped after %v of work: shorten its time range, or search for a longer fixed text", r.MaxWork)
	}
	return errors.Join(err, ctx.Err())
}

// excludes reports whether a stream is already known not to be selected.
func (r *reader) excludes(hash streamHash) bool {
	v, known := r.verdicts[hash]
	return known && v.stream == nil
}

// load returns the selected lines of a chunk, in memory of their own.
func (r *reader) load(id chunkID, hash streamHash) ([]Line, error) {
	if r.excludes(hash) {
		return nil, nil
	}
	data, closer, err := r.store.db.Get(id.key(dataPrefix))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil // Trim has removed it.
	} else if err != nil {
		return nil, err
	}
	defer closer.Close()
	stream, encoded, err := splitChunk(data)
	if err != nil {
		return nil, err
	}
	v, err := r.verdict(hash, stream)
	if err != nil || v.stream == nil {
		return nil, err
	}
	if r.entries, err = appendEntries(r.entries[:0], encoded); err != nil {
		return nil, err
	}
	var lines []Line
	for i, e := range r.entries {
		if e.Time < v.since || e.Time >= r.until {
			continue
		}
		if matches := r.Text == nil || r.Text(e.Text, r.deadline); matches || r.Context {
			e.Text = bytes.Clone(e.Text)
			lines = append(lines, Line{v.stream, e, id.position - uint64(len(r.entries)-1-i), !matches})
		}
	}
	return lines, nil
}

func (r *reader) verdict(hash streamHash, encoded []byte) (verdict, error) {
	v, known := r.verdicts[hash]
	if known {
		return v, nil
	}
	v = verdict{&Stream{}, r.since}
	if json.Unmarshal(encoded, v.stream) != nil {
		return v, errDamaged
	}
	if r.Stream != nil {
		since, ok := r.Stream(v.stream)
		if v.since = max(v.since, Nanos(since)); !ok {
			v.stream = nil
		}
	}
	if len(r.verdicts) >= maxVerdicts {
		clear(r.verdicts)
	}
	r.verdicts[hash] = v
	return v, nil
}

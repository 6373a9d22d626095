package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// The limits of a transaction are within etcd's defaults.
	txnOps   = 127
	txnBytes = 1 << 20

	maxConflicts = 20
)

var errConflict = errors.New("another master keeps changing the history")

// edit changes the log, starting from a view. Each of its transactions compares and puts beginsKey,
// so it commits only while no other edit has done so since the view.
type edit struct {
	*View
	ops     []kv.Op
	bytes   int
	scratch bytes.Buffer
}

// edit runs change, and again after a conflict. What it has committed by then stays.
func (l *Log) edit(ctx context.Context, change func(*edit) error) error {
	if err := l.editing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.editing.Release(1)
	for backoff := (wait.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}); ; {
		err := l.editOnce(ctx, change)
		if !errors.Is(err, errConflict) || backoff.Failures() == maxConflicts || !backoff.Wait(ctx) {
			return err
		}
	}
}

func (l *Log) editOnce(ctx context.Context, change func(*edit) error) error {
	view, err := l.View(ctx)
	if err != nil {
		return err
	}
	e := &edit{View: view}
	if e.Begins.IsZero() && !l.Off() {
		e.Begins, e.Dropped = time.Now(), e.Revision
		if err := e.commit(ctx); err != nil {
			return err
		}
	}
	if err := change(e); err != nil || len(e.ops) == 0 {
		return err
	}
	return e.commit(ctx)
}

func (e *edit) encode(items []item) *kv.PutRequest { return e.log.codec.encode(items, &e.scratch) }

// replace deletes keys and puts a segment, if there is one, in the same transaction.
func (e *edit) replace(ctx context.Context, keys [][]byte, put *kv.PutRequest) error {
	ops, size := make([]kv.Op, 0, len(keys)+1), 0
	if put != nil {
		ops, size = append(ops, kv.Op{Put: put}), len(put.Key)+len(put.Value)
	}
	for _, key := range keys {
		if put == nil || !bytes.Equal(key, put.Key) {
			ops, size = append(ops, kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: key}}}), size+len(key)
		}
	}
	if len(e.ops) > 0 && (len(e.ops)+len(ops) > txnOps || e.bytes+size > txnBytes) {
		if err := e.commit(ctx); err != nil {
			return err
		}
	}
	e.ops, e.bytes = append(e.ops, ops...), e.bytes+size
	return nil
}

func (e *edit) commit(ctx context.Context) error {
	guard := kv.Span{Key: []byte(beginsKey)}
	resp, err := e.log.KV.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: guard, Target: kv.CompareMod, Number: int64(e.guard)}},
		Then: append(e.ops, kv.Op{Put: &kv.PutRequest{Key: guard.Key, Value: fmt.Append(nil, e.Begins.UnixMicro(), e.Dropped)}}),
	})
	if err != nil {
		return err
	} else if !resp.Succeeded {
		return errConflict
	}
	e.ops, e.bytes, e.guard = nil, 0, resp.Revision
	return nil
}

// deleteLog has no put, so it also works in a store that is out of space.
func (e *edit) deleteLog(ctx context.Context) error {
	all := kv.Prefix([]byte(rootPrefix))
	resp, err := e.read(ctx, kv.RangeRequest{Span: all, CountOnly: true})
	if err == nil && resp.Count > 0 {
		_, err = e.log.KV.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: all}}}})
	}
	return err
}

// segmentWriter packs the items of journal records or segments into as few segments as it can.
type segmentWriter struct {
	edit  *edit
	keys  [][]byte
	items []item
	raw   int64
	cost  int64 // of all that it has written
}

// replace moves items, at least one, from a key into the segment that is being filled.
func (w *segmentWriter) replace(ctx context.Context, key []byte, items ...item) error {
	var raw int64
	for _, i := range items {
		raw += i.bytes()
	}
	if len(w.items) > 0 && (w.items[0].Stream != items[0].Stream || !fits(len(w.items)+len(items), w.raw+raw)) {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.keys, w.items, w.raw = append(w.keys, key), append(w.items, items...), w.raw+raw
	return nil
}

func fits(entries int, raw int64) bool { return entries <= segmentEntries && raw <= segmentBytes }

func (w *segmentWriter) flush(ctx context.Context) error {
	if len(w.items) == 0 {
		return nil
	}
	put := w.edit.encode(withoutRepeatedGaps(w.items))
	w.cost += (&segment{key: put.Key, stored: int64(len(put.Value))}).cost()
	err := w.edit.replace(ctx, w.keys, put)
	w.keys, w.items, w.raw = w.keys[:0], w.items[:0], 0
	return err
}

// withoutRepeatedGaps combines the gaps of each name into one, in place.
func withoutRepeatedGaps(items []item) []item {
	kept, gaps := items[:0], map[string]int{}
	for _, i := range items {
		if i.Verb == Gap {
			if at, seen := gaps[i.Name]; seen {
				kept[at].Revision, kept[at].Time = max(kept[at].Revision, i.Revision), later(kept[at].Time, i.Time)
				continue
			}
			gaps[i.Name] = len(kept)
		}
		kept = append(kept, i)
	}
	return kept
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

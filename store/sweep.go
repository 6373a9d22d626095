package store

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/store/index"
)

// sweeper is the garbage collector. It removes the versions that compaction has made unreadable
// from the database and the index.
//
// It scans the history from the last swept floor to the current floor. A change in that range makes
// the version that it replaced garbage, and a tombstone is garbage itself. Nothing below the last
// swept floor is scanned again, so the work is proportional to the changes between two compactions,
// not to the size of the store.
//
// Changes at the floor itself are kept until the next sweep, because a watcher may still start
// there.
//
// A crash loses at most the record of the sweep's progress. The sweeper then rescans the same
// changes, and deleting them again is harmless.
//
// The same goroutine writes the index checkpoints, so the two never run concurrently. It also
// expires the watchers' buffered events.
type sweeper struct {
	s      *Store
	cancel context.CancelFunc
	wake   chan struct{} // holds a token if there may be work
	done   chan struct{}

	waiting atomic.Int32 // calls of wait in progress
	// hold is locked while a sweep chooses its floor. While a goroutine holds it for reading, the
	// index keeps everything that was readable when that goroutine took it. Lock it before
	// Store.mu.
	hold sync.RWMutex

	mu    sync.Mutex
	swept kv.Revision
	moved *sync.Cond // signalled when swept changes or the sweeper ends
	ended bool
}

// Each step scans sweepStep changes, and the sweeper then sleeps restFactor times as long as the
// step took. It therefore uses at most a quarter of a CPU, unless a caller is waiting for it. Apply
// is blocked only while one step's deleted keys are removed from the index.
const (
	sweepStep  = 1000
	restFactor = 3
)

func startSweeper(s *Store) *sweeper {
	ctx, cancel := context.WithCancel(context.Background())
	w := &sweeper{s: s, cancel: cancel, wake: make(chan struct{}, 1), done: make(chan struct{})}
	w.moved = sync.NewCond(&w.mu)
	w.notify() // a compaction may have been left unfinished
	go func() {
		defer close(w.done)
		w.run(ctx)
		w.mu.Lock()
		w.ended = true
		w.mu.Unlock()
		w.moved.Broadcast()
	}()
	return w
}

func (w *sweeper) stop() {
	w.cancel()
	<-w.done
}

// notify tells the sweeper that the floor has moved, or that a checkpoint of the index is due.
func (w *sweeper) notify() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// eventLifetime is how long the watchers' event buffer keeps an event, at least, if it has room.
const eventLifetime = time.Minute

func (w *sweeper) run(ctx context.Context) {
	expiry := time.NewTicker(eventLifetime)
	defer expiry.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-expiry.C:
			w.s.events.Expire()
			continue
		case <-w.wake:
		}
		if err := w.sweep(ctx); err != nil {
			w.s.fail(fmt.Errorf("remove compacted revisions: %w", err))
			return
		}
		if w.s.view.Load().checkpointDue(int(w.s.unsaved.Load())) {
			if err := w.s.saveIndex(); err != nil {
				w.s.fail(err)
				return
			}
		}
	}
}

// sweep removes the garbage up to the current floor, unless ctx is done first.
func (w *sweeper) sweep(ctx context.Context) error {
	w.hold.Lock()
	v, err := w.s.acquire()
	w.hold.Unlock()
	if err != nil {
		return nil // closed
	}
	defer v.db.release()
	swept, err := readSwept(v.db)
	if err != nil {
		return err
	}
	forget := forgetter(v)
	if v.db.indexed > 0 && v.db.indexed < v.floor {
		v.db.garbage += v.keys.ForgetAll(v.floor) // keeps the garbage out of the checkpoint
		forget = func([]byte) {}                  // nothing is left to forget per key
		if err := w.s.saveIndex(); err != nil {
			return err
		}
	}
	var garbage tally
	for at := (index.Revision{Main: swept}); swept < v.floor; {
		began := time.Now()
		if w.s.view.Load().db != v.db {
			return nil // a snapshot restore has replaced this database
		}
		garbage.makeRoom()
		next, err := w.step(v, at, forget, &garbage)
		if err != nil {
			return err
		}
		if !w.rest(ctx, time.Since(began)) {
			return nil
		}
		done := next == index.Revision{}
		if done || garbage.full() {
			if err := w.remove(ctx, v.db, garbage.runs()); err != nil || ctx.Err() != nil {
				return err
			}
			garbage = tally{}
		}
		if done {
			swept = v.floor
			if err := v.db.Set(keySwept, sealNumbers(keySwept, uint64(swept)), pebble.NoSync); err != nil {
				return err
			}
			// Deletions free no space until they are flushed.
			if err := v.db.flush(w.s.failed); err != nil {
				return err
			}
			break
		}
		at = next
	}
	if v.db.wasteful() {
		v.db.garbage = 0
		if err := v.db.rewrite(ctx, v.floor); err != nil && ctx.Err() == nil {
			return err
		}
	}
	w.mu.Lock()
	w.swept = swept
	w.mu.Unlock()
	w.moved.Broadcast()
	return nil
}

// rest sleeps after a step that took the given time, and reports whether to continue.
func (w *sweeper) rest(ctx context.Context, took time.Duration) bool {
	if w.waiting.Load() > 0 {
		runtime.Gosched()
		return ctx.Err() == nil
	}
	return wait.For(ctx, restFactor*took)
}

// forgetter returns a function that drops a key's unreadable versions from the index. Once the
// single-key lookups have cost as much as a full traversal, it does that traversal, and further
// calls do nothing.
func forgetter(v *view) func(key []byte) {
	const visitsPerSearch = 8
	searches := v.keys.Len()/visitsPerSearch + sweepStep
	return func(key []byte) {
		if searches--; searches > 0 {
			v.db.garbage += v.keys.Forget(key, v.floor)
		} else if searches == 0 {
			v.db.garbage += v.keys.ForgetAll(v.floor)
		}
	}
}

func readSwept(db pebble.Reader) (kv.Revision, error) {
	value, closer, err := db.Get(keySwept)
	if err == pebble.ErrNotFound {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	var swept uint64
	err = unsealNumbers(keySwept, value, &swept)
	return kv.Revision(swept), err
}

// step scans up to sweepStep changes starting from at, and returns where the next step starts, or
// zero if it reached the floor.
func (w *sweeper) step(v *view, at index.Revision, forget func(key []byte), garbage *tally) (next index.Revision, err error) {
	iterator, err := v.db.NewIter(&pebble.IterOptions{
		LowerBound: appendHistoryKey(nil, at),
		UpperBound: historyKey(v.floor + 1),
	})
	if err != nil {
		return next, err
	}
	defer iterator.Close()
	var deleted [][]byte
	seen := 0
	for ok := iterator.First(); ok; ok = iterator.Next() {
		r, err := parseRecord(iterator.Key(), iterator.Value())
		if err != nil {
			return next, err
		}
		if seen++; seen > sweepStep {
			next = r.Revision
			break
		}
		if r.deleted() {
			deleted = append(deleted, bytes.Clone(r.key))
		}
		forget(r.key)
		garbage.changes = append(garbage.changes, r.Revision)
		before := len(garbage.dead)
		if r.replaced.Main > 0 && r.replaced.Main < v.floor {
			garbage.dead = append(garbage.dead, r.replaced)
		}
		if r.deleted() && r.Main < v.floor {
			garbage.dead = append(garbage.dead, r.Revision)
		}
		if r.Main < v.floor { // the next sweep scans the floor again
			w.s.metrics.compacted.Add(float64(len(garbage.dead) - before))
		}
	}
	if err := iterator.Error(); err != nil {
		return next, err
	}
	if len(deleted) > 0 {
		w.s.trim(v, deleted)
	}
	return next, nil
}

// remove deletes garbage from the database in rate-limited batches, unless ctx is done first.
func (w *sweeper) remove(ctx context.Context, db *database, garbage iter.Seq[run]) (err error) {
	batch, began := db.NewBatch(), time.Now()
	defer batch.Close()
	var first []byte
	for r := range garbage {
		if first = appendHistoryKey(first[:0], r.first); r.first == r.last {
			err = batch.Delete(first, nil)
		} else {
			err = batch.DeleteRange(first, append(appendHistoryKey(nil, r.last), 0), nil)
		}
		if err != nil {
			return err
		}
		if batch.Count() == sweepStep {
			if err := batch.Commit(pebble.NoSync); err != nil || !w.rest(ctx, time.Since(began)) {
				return err
			}
			batch.Reset()
			began = time.Now()
		}
	}
	return batch.Commit(pebble.NoSync)
}

// trim removes deleted keys that are no longer readable from the index.
func (s *Store) trim(v *view, keys [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writer.db != v.db {
		return // a snapshot restore has replaced this database
	}
	for _, key := range keys {
		s.writer.tree.Trim(key, v.floor)
	}
	s.publish()
}

// wait blocks until everything below the current floor is swept, the sweeper stops, or ctx is done.
func (w *sweeper) wait(ctx context.Context) error {
	floor := w.s.CompactRevision()
	w.waiting.Add(1)
	defer w.waiting.Add(-1)
	stop := context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.moved.Broadcast()
	})
	defer stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.swept < floor && !w.ended && ctx.Err() == nil {
		w.moved.Wait()
	}
	return ctx.Err()
}

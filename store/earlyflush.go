package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// minFlushBytes is, with Pebble's overhead, less than half of a memtable of 2 MiB. Puts of less
// than 75 bytes have more overhead, and get memtables of 4 MiB.
const minFlushBytes = 700 << 10

// earlyFlush keeps the memtables of a small database small, by flushing them when they hold an
// eighth as much as the sstables. Pebble doubles the size of each new memtable up to memTableBytes,
// except after a manual flush of one that was less than half full. It never reduces the size.
type earlyFlush struct {
	// tables is the size of the sstables. Pebble's Metrics would wait for the fsync of a flush.
	tables atomic.Int64

	// The writer owns the rest.
	interval int64           // bytes between flushes; like the memtables, it never shrinks
	last     int64           // the bytes that had been written when the interval last ended
	flushed  <-chan struct{} // closed when the last early flush is complete
}

// count adds the size of tables, sign times.
func (e *earlyFlush) count(tables []pebble.TableInfo, sign int64) {
	for _, t := range tables {
		e.tables.Add(sign * int64(t.Size))
	}
}

func (e *earlyFlush) compacted(info pebble.CompactionInfo) {
	if info.Err != nil {
		return
	}
	for _, level := range info.Input {
		e.count(level.Tables, -1)
	}
	e.count(info.Output.Tables, 1)
}

func (e *earlyFlush) ingested(info pebble.TableIngestInfo) {
	for _, t := range info.Tables {
		e.tables.Add(int64(t.Size))
	}
}

// check starts a flush if one is due. written counts the bytes of all batches so far.
func (e *earlyFlush) check(db *pebble.DB, written int64) (err error) {
	e.interval = max(e.interval, e.tables.Load()/8, minFlushBytes)
	if e.interval >= memTableBytes/2 || written-e.last < e.interval {
		return nil
	}
	if e.last = written; e.flushing() {
		e.interval *= 2 // the disk does not keep up
		return nil
	}
	e.flushed, err = db.AsyncFlush()
	return err
}

func (e *earlyFlush) flushing() bool {
	select {
	case <-e.flushed:
		return false
	default:
		return e.flushed != nil
	}
}

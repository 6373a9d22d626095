package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// If writes had to wait for the disk here, the test would end in a deadlock.
func TestFlushDuringAnotherStopsNoWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var slow atomic.Bool
		written := make(chan struct{})
		s := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slow.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				<-written
			}
			return nil
		})))
		defer close(written)
		value := strings.Repeat("x", 64<<10)
		for range memTableBytes * 7 / 4 / len(value) { // memtables begin small
			s.apply(put("a", value))
		}
		synctest.Wait()
		slow.Store(true)
		for range 2 {
			if _, err := s.writer.db.AsyncFlush(); err != nil {
				t.Fatal(err)
			}
			s.apply(put("a", "1"))
		}
	})
}

func TestSmallDatabaseHasSmallMemtables(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, value := open(t, vfs.NewMem()), strings.Repeat("x", 16<<10)
		for range memTableBytes / len(value) {
			s.apply(put("a", value))
			synctest.Wait()
		}
		if m := s.writer.db.Metrics().MemTable; m.Size+m.ZombieSize > memTableBytes/2 {
			t.Errorf("the memtables take %d and %d bytes", m.Size, m.ZombieSize)
		}
		if got, want := s.writer.db.early.tables.Load(), s.writer.db.Metrics().Total().TablesSize; got != want {
			t.Errorf("the sstables were counted as %d bytes, but have %d", got, want)
		}
	})
}

// If writes had to wait for the disk here, the test would end in a deadlock.
func TestEarlyFlushStopsNoWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var slow atomic.Bool
		synced := make(chan struct{})
		s := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slow.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) && strings.Contains(op.Path, "MANIFEST") {
				<-synced
			}
			return nil
		})))
		defer close(synced)
		slow.Store(true)
		value := strings.Repeat("x", 16<<10)
		for range memTableBytes / 2 / len(value) {
			s.apply(put("a", value))
			synctest.Wait()
		}
	})
}

package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// If writes had to wait for the disk here, the test would end in a deadlock.
func TestFlushDuringAnotherStopsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

package disk

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A directory survives a power cut, even if the process that created it failed to sync some of its
// parents.
func TestMkdirAllIsDurable(t *testing.T) {
	for n := int32(0); ; n++ {
		mem := vfs.NewCrashableMem()
		injector := errorfs.OnIndex(n)
		err := MkdirAll(errorfs.Wrap(mem, injector), "a/b/c")
		if injector.Load() >= 0 {
			return
		}
		if !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("operation %d failed, MkdirAll returned %v", n, err)
		}
		if err := MkdirAll(mem, "a/b/c"); err != nil {
			t.Fatal(err)
		}
		if _, err := mem.CrashClone(vfs.CrashCloneCfg{}).Stat("a/b/c"); err != nil {
			t.Errorf("after operation %d failed: %v", n, err)
		}
	}
}

package pool

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestKeptVolumesMakeRoom(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	dir := t.TempDir()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=100m"))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	p, evicted := open(t, dir), ""
	guarding, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	for name, since := range map[string]int64{"claimed": 1, "a": 2, "b": 3, "c": 4} {
		e := create(t, p, name, Record{Kind: Image, Bytes: 20 << 20})
		must(t, p.Keep(t.Context(), name, Kept{Name: name, Since: time.Unix(since, 0), Evict: func(context.Context) bool {
			if name == "claimed" {
				return false
			}
			if evicted += name; name == "b" {
				stop()
			}
			return p.Delete(e) == nil
		}}))
	}
	if got, err := p.Capacity(); err != nil || got>>20 != 89 {
		t.Errorf("the capacity is %s: %v", FormatBytes(got), err)
	}
	if others, _ := p.named("ssd").keptVolumes(); len(others) > 0 {
		t.Error("another pool counts the volumes as its own")
	}
	if err := p.CheckFree(95 << 20); !errors.Is(err, ErrNoSpace) || evicted != "" {
		t.Errorf("a request that cannot fit got %v and evicted %q", err, evicted)
	}
	if create(t, p, "new", Record{Kind: Image, Bytes: 25 << 20}); evicted != "a" {
		t.Errorf("a new volume evicted %q, want a", evicted)
	}
	must(t, os.WriteFile(filepath.Join(dir, "log"), make([]byte, 6<<20), 0o600))
	if must(t, p.GuardHeadroom(guarding)); evicted != "ab" {
		t.Errorf("after the disk has filled up, %q are evicted, want a and b", evicted)
	}
}

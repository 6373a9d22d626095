package target

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target/targettest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestVolumesAreListedOnlyOnRequest(t *testing.T) {
	for _, place := range []string{t.TempDir(), targettest.Bucket(t)} {
		to, err := Open(place)
		must(t, err)
		for _, name := range []string{"a/1", backup.VolumesDir + "/key/1", "z/1"} {
			must(t, to.Put(t.Context(), name, strings.NewReader("x"), 1))
		}
		all, err := to.List(t.Context())
		volumes, dirErr := backup.Bound(to).ListDir(t.Context(), backup.VolumesDir+"/key")
		if must(t, errors.Join(err, dirErr)); len(all) != 2 || all[1].Name != "z/1" || len(volumes) != 1 {
			t.Errorf("%s: %v and %v", place, all, volumes)
		}
	}
}

func TestVolumesLeaveRoomForTheStore(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	dir := t.TempDir()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
	defer func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) }()
	to, data := newDirectory(dir), strings.Repeat("x", 950<<10)
	if err := to.Put(t.Context(), backup.VolumesDir+"/chunk", strings.NewReader(data), int64(len(data))); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v", err)
	}
	must(t, to.Put(t.Context(), "archive/snapshot", strings.NewReader(data), int64(len(data))))
}

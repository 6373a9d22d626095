package fsgroup

import (
	"context"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestApply(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("changing a file's group needs root")
	}
	t.Chdir(t.TempDir())
	err := errors.Join(os.MkdirAll("volume/sub", 0o700), os.Mkdir("outside", 0o700), os.WriteFile("outside/file", nil, 0o600),
		os.WriteFile("volume/sub/program", nil, 0o600), unix.Chmod("volume/sub/program", 0o4500), unix.Mkfifo("volume/fifo", 0o600),
		os.Symlink("../outside", "volume/dir-link"), os.Symlink("../outside/file", "volume/file-link"))
	if err != nil {
		t.Fatal(err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Apply(canceled, "volume", 7); err == nil || Matches("volume", 7) {
		t.Errorf("an interrupted walk looks complete: %v", err)
	}
	if err := Apply(t.Context(), "volume", 7); err != nil || !Matches("volume", 7) {
		t.Fatalf("the walk is not complete: %v", err)
	}
	for path, want := range map[string][2]uint32{
		"volume/sub": {7, 0o2770}, "volume/sub/program": {7, 0o4760}, "volume/fifo": {7, 0o660}, "volume/dir-link": {7, 0o777},
		"outside": {0, 0o700}, "outside/file": {0, 0o600},
	} {
		var s unix.Stat_t
		if err := unix.Lstat(path, &s); err != nil || [2]uint32{s.Gid, s.Mode & 0o7777} != want {
			t.Errorf("%s has group %d and mode %o, want %o: %v", path, s.Gid, s.Mode, want, err)
		}
	}
}

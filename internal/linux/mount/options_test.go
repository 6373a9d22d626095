package mount

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestParseOptions(t *testing.T) {
	flags, data := ParseOptions([]string{"defaults,ro,noatime", "", "x-systemd.automount", "discard", "rw", "nosuid", "commit=5"})
	if flags != unix.MS_NOATIME|unix.MS_NOSUID || !slices.Equal(data, []string{"discard", "commit=5"}) {
		t.Errorf("flags %#x, data %q", flags, data)
	}
}

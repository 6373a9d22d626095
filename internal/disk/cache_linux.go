package disk

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Forget drops a file from the page cache. The file must have been synced. Later reads then come
// from the disk, and a large file that is written once does not evict more useful pages. Forget is
// best effort and does nothing where it is unsupported.
func Forget(f vfs.File) {
	if fd := f.Fd(); fd != vfs.InvalidFd {
		// This is only advice, so errors are ignored.
		_ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED)
	}
}

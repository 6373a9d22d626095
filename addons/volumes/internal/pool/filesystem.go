package pool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
)

// Filesystem is a type of file system that an image can be formatted with.
type Filesystem struct {
	MinBytes     int64
	MountOptions []string
	mkfs         []string
	hostPackage  string // has the programs
}

// Filesystems are the supported types, by name. No option discards blocks, because that would give
// up the image's reservation.
var Filesystems = map[string]Filesystem{
	"ext4": {
		MinBytes: 16 << 20, hostPackage: "e2fsprogs",
		// A new image reads as zeros, so neither inode tables nor the journal need to be cleared. The
		// block size and inode ratio of small volumes would be a burden after an expansion.
		mkfs:         []string{"-q", "-F", "-m0", "-b4096", "-i16384", "-Enodiscard,lazy_itable_init=1,lazy_journal_init=1"},
		MountOptions: []string{"noinit_itable"},
	},
	"xfs": {
		MinBytes: 300 << 20, hostPackage: "xfsprogs",
		mkfs:         []string{"-q", "-K"},
		MountOptions: []string{"nouuid"}, // A clone has the UUID of its source.
	},
}

func format(ctx context.Context, filesystem, image string) error {
	return run(ctx, filesystem, "mkfs."+filesystem, append(Filesystems[filesystem].mkfs, image)...)
}

// ErrNeedsRestart means that a file system can grow only while it is not mounted.
var ErrNeedsRestart = errors.New("this node cannot grow a mounted ext4 file system, because it lacks CAP_SYS_RESOURCE: stop all pods that use the volume, and start them again")

// Grow extends the loop device of an expanded image and, unless it is used raw, the file system on it.
// A file system that is not mounted is grown only if that cannot be done later, because growing a
// mounted one is journaled and survives a crash.
func (e *Entry) Grow(ctx context.Context, raw bool) error {
	return e.withDevice(func(device *loop.Device, root *os.File) error {
		if device == nil {
			return nil
		}
		if err := device.Resize(); err != nil || raw || e.Filesystem == "" || e.FilesystemBytes >= e.Bytes {
			return err
		}
		var err error
		switch online := e.Filesystem == "xfs" || hasSysResource(); {
		case online && root == nil:
			return nil
		case e.Filesystem == "xfs":
			err = run(ctx, e.Filesystem, "xfs_growfs", root.Name())
		case online:
			err = run(ctx, e.Filesystem, "resize2fs", device.Name())
		case root == nil:
			err = growUnmounted(context.WithoutCancel(ctx), device.Name())
		default:
			err = ErrNeedsRestart
		}
		if err != nil {
			return err
		}
		e.FilesystemBytes = e.Bytes
		return e.save()
	})
}

// growUnmounted must not be interrupted, because its changes are not journaled.
func growUnmounted(ctx context.Context, device string) error {
	err := run(ctx, "ext4", "e2fsck", "-f", "-p", device)
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 1) { // 1: errors were corrected
		return err
	}
	return run(ctx, "ext4", "resize2fs", device)
}

func hasSysResource() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

func run(ctx context.Context, filesystem, program string, args ...string) error {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("the node has no %s: install the package %s on it", program, Filesystems[filesystem].hostPackage)
	} else if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
	}
	return nil
}

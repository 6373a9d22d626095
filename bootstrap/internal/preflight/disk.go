package preflight

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// statDir describes the file system that holds dir, or will hold it once it is created.
func statDir(dir string) (unix.Statfs_t, error) {
	for {
		var stat unix.Statfs_t
		err := unix.Statfs(dir+"/", &stat) // the slash makes a file an error
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return stat, err
		}
		dir = filepath.Dir(dir)
	}
}

// noOverlay are the file systems that cannot be the writable layer of a container.
var noOverlay = map[uint32]string{
	unix.OVERLAYFS_SUPER_MAGIC: "overlayfs",
	unix.NFS_SUPER_MAGIC:       "NFS",
	unix.CIFS_SUPER_MAGIC:      "CIFS",
	unix.SMB2_SUPER_MAGIC:      "SMB",
	unix.V9FS_MAGIC:            "9p",
	unix.FUSE_SUPER_MAGIC:      "FUSE",
	unix.MSDOS_SUPER_MAGIC:     "FAT",
	unix.EXFAT_SUPER_MAGIC:     "exFAT",
	unix.ECRYPTFS_SUPER_MAGIC:  "eCryptfs",
	unix.RAMFS_MAGIC:           "ramfs",
}

func checkFilesystem(_ context.Context, in *inspection) {
	const elsewhere = "choose another directory with --dir"
	stat, err := statDir(in.Dir)
	if err != nil {
		in.fail("%s cannot be used as a directory (%v): %s", in.Dir, err, elsewhere)
		return
	}
	if stat.Flags&unix.ST_RDONLY != 0 {
		in.fail("%s is on a read-only file system: remount it read-write, or %s", in.Dir, elsewhere)
	}
	if in.Master && stat.Type == unix.TMPFS_MAGIC {
		in.warn("%s is in memory (tmpfs), so a reboot loses the cluster's data: %s", in.Dir, elsewhere)
	}
	if !in.Node || in.ExternalRuntime {
		return
	}
	if stat.Flags&unix.ST_NOEXEC != 0 {
		in.fail("%s is mounted noexec, so the container runtime cannot start from it: remount it with exec, or %s", in.Dir, elsewhere)
	}
	if name, ok := noOverlay[uint32(stat.Type)]; ok {
		in.fail("%s is on %s, which cannot hold the overlay mounts of containers: mount ext4, XFS or Btrfs there, or %s", in.Dir, name, elsewhere)
	}
}

const (
	// minBytes and minInodes are about what the first start writes: program, runtime, image and WAL.
	minBytes  = 512 << 20
	minInodes = 5000
	// lowBytes leaves room for only a few images.
	lowBytes = 2 << 30
)

func checkSpace(_ context.Context, in *inspection) {
	stat, err := statDir(in.Dir)
	if err != nil {
		return // checkFilesystem reports it
	}
	free := stat.Bavail * uint64(stat.Bsize)
	has := fmt.Sprintf("%s has only %d MiB free", in.Dir, free>>20)
	switch {
	case free < minBytes:
		in.fail("%s: make at least %d MiB available, or choose another directory with --dir", has, minBytes>>20)
	case free < lowBytes:
		in.warn("%s: make more available before images and data fill it", has)
	}
	if stat.Files > 0 && stat.Ffree < minInodes { // Btrfs has no limit and reports zero
		in.fail("%s has only %d free inodes: make at least %d available, or choose another directory with --dir", in.Dir, stat.Ffree, minInodes)
	}
}

package fault

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// disk is a small separate file system whose blocks are in memory.
type disk struct {
	path  string
	hangs bool // it can be made to: ext4 can, tmpfs cannot
}

const diskBytes = 512 << 20

func newDisk(t *testing.T) *disk {
	t.Helper()
	d := &disk{path: filepath.Join(t.TempDir(), "disk")}
	check(t, os.Mkdir(d.path, 0o700))
	if err := d.mountImage(); err != nil {
		t.Logf("disks that do not hang, because there are no images: %v", err)
		check(t, unix.Mount("xebec-fault", d.path, "tmpfs", 0, fmt.Sprintf("size=%d", diskBytes)))
	}
	t.Cleanup(func() {
		if err := unix.Unmount(d.path, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", d.path, err)
		}
	})
	return d
}

// memory is the file system that holds the disk images. It needs room for several clusters, because
// an image that cannot grow acts as a broken disk and not as a full one.
const memory, memoryBytes = "/dev/shm", 4 * diskBytes

// mountImage makes an ext4 in a file that has no name any more when it is in use.
func (d *disk) mountImage() error {
	var room unix.Statfs_t
	if err := unix.Statfs(memory, &room); err != nil {
		return err
	}
	if free := int64(room.Bavail) * room.Bsize; free < memoryBytes {
		return fmt.Errorf("%s has only %d MiB", memory, free>>20)
	}
	image, err := os.CreateTemp(memory, "xebec-fault")
	if err != nil {
		return err
	}
	defer os.Remove(image.Name())
	if err := errors.Join(image.Truncate(diskBytes), image.Close()); err != nil {
		return err
	}
	for _, command := range [][]string{{"mkfs.ext4", "-q", "-F", "-m", "0", image.Name()}, {"mount", "-o", "loop", image.Name(), d.path}} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", command, err, out)
		}
	}
	d.hangs = true
	return nil
}

// The requests of ioctl that hold back and let go all writes to a file system.
const (
	fiFreeze = 0xc0045877
	fiThaw   = 0xc0045878
)

// hang lets every write wait, until it is called again with false.
func (d *disk) hang(on bool) error {
	dir, err := os.Open(d.path)
	if err != nil {
		return err
	}
	defer dir.Close()
	request := uint(fiThaw)
	if on {
		request = fiFreeze
	}
	return unix.IoctlSetInt(int(dir.Fd()), request, 0)
}

// fill fills the disk until free is called.
func (d *disk) fill() error {
	file, err := os.Create(d.ballast())
	if err != nil {
		return err
	}
	defer file.Close()
	for end, size := int64(0), int64(diskBytes); size >= 4096; size /= 2 {
		for unix.Fallocate(int(file.Fd()), 0, end, size) == nil {
			end += size
		}
	}
	return nil
}

func (d *disk) free() error { return os.Remove(d.ballast()) }

func (d *disk) ballast() string { return filepath.Join(d.path, "ballast") }

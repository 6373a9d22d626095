package mount

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// flagOptions are the options that belong to a mount point and not to its file system, each with the
// option that undoes it.
var flagOptions = []struct {
	set, clear string
	flag       uintptr
}{
	{"ro", "rw", unix.MS_RDONLY},
	{"nosuid", "suid", unix.MS_NOSUID},
	{"nodev", "dev", unix.MS_NODEV},
	{"noexec", "exec", unix.MS_NOEXEC},
	{"noatime", "atime", unix.MS_NOATIME},
	{"nodiratime", "diratime", unix.MS_NODIRATIME},
	{"relatime", "norelatime", unix.MS_RELATIME},
	{"strictatime", "nostrictatime", unix.MS_STRICTATIME},
}

// fstabOptions mean something only to the programs that read /etc/fstab.
var fstabOptions = []string{"defaults", "auto", "noauto", "nofail", "_netdev"}

// ParseOptions separates options of mount(8) into the flags of mount(2) and the options of the file
// system. An element may hold several options, separated by commas.
func ParseOptions(options []string) (flags uintptr, data []string) {
	for o := range strings.SplitSeq(strings.Join(options, ","), ",") {
		keep := o != "" && !slices.Contains(fstabOptions, o) && !strings.HasPrefix(o, "x-")
		for _, f := range flagOptions {
			switch o {
			case f.set:
				flags, keep = flags|f.flag, false
			case f.clear:
				flags, keep = flags&^f.flag, false
			}
		}
		if keep {
			data = append(data, o)
		}
	}
	return flags, data
}

// Bind bind-mounts source at the existing target, and adds flags from [ParseOptions] to those of the
// source's mount.
func Bind(source, target string, flags uintptr) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", source, target, err)
	}
	if err := Restrict(target, flags); err != nil {
		return errors.Join(err, unix.Unmount(target, 0))
	}
	return nil
}

// Restrict adds flags from [ParseOptions] to a mount point.
func Restrict(point string, flags uintptr) error {
	if flags == 0 {
		return nil
	}
	var s unix.Statfs_t
	err := unix.Statfs(point, &s)
	if err == nil {
		// These four have the same values in statfs(2) and mount(2).
		flags |= uintptr(s.Flags) & (unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		err = unix.Mount("", point, "", unix.MS_REMOUNT|unix.MS_BIND|flags, "")
	}
	if err != nil {
		return fmt.Errorf("set the options of %s: %w", point, err)
	}
	return nil
}

package tree

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	maxAttributeBytes = 64 << 10 // the kernel's limit for the list and for a value
	// labelAttribute may be unknown to another host's policy. The runtime relabels volumes anyway.
	labelAttribute = "security.selinux"
)

// describer turns the files of one walk into entries.
type describer struct {
	firstNames map[uint64]string // by inode
	memory     budget
	buffer     [maxAttributeBytes]byte
}

// describe leaves out the attributes, which are needed only for a changed file.
func (d *describer) describe(f *file) (entry, error) {
	s := &f.stat
	e := entry{path: f.path, mode: int64(s.Mode), uid: int64(s.Uid), gid: int64(s.Gid), device: int64(s.Rdev), accessed: s.Atim, modified: s.Mtim}
	if f.hasOtherNames() {
		e.firstName = d.firstNames[s.Ino]
	}
	switch f.kind() {
	case unix.S_IFREG:
		e.size = s.Size
	case unix.S_IFLNK:
		n, err := unix.Readlinkat(f.parent, f.name, d.buffer[:])
		if err == unix.EINVAL {
			return e, errVanished
		} else if err != nil {
			return e, err
		}
		e.target = string(d.buffer[:n])
	}
	return e, nil
}

// remember lets later names link to a file. Call it once the file is certain to be copied.
func (d *describer) remember(f *file, limit budget) error {
	if f.hasOtherNames() && d.firstNames[f.stat.Ino] == "" {
		if d.firstNames == nil {
			d.firstNames = map[uint64]string{}
		}
		d.firstNames[f.stat.Ino] = f.path
		return d.memory.take(len(f.path)+64, limit)
	}
	return nil
}

func (d *describer) attributes(f *file) (list []attribute, err error) {
	size := 0
	err = d.eachAttribute(f, func(a attribute) error {
		if size += len(a.value); size > maxRecordBytes {
			return errTooManyAttributes(f.path)
		}
		list = append(list, a)
		return nil
	})
	return list, err
}

func (d *describer) eachAttribute(f *file, do func(attribute) error) error {
	names, err := attributeNames(f)
	for _, name := range names {
		n, err := unix.Lgetxattr(f.reference(), name, d.buffer[:])
		if err == nil {
			err = do(attribute{name: name, value: string(d.buffer[:n])})
		}
		if err != nil && err != unix.ENODATA {
			return err
		}
	}
	return err
}

func (a attribute) setOn(f *file) error {
	if a.isSet {
		return nil
	}
	if err := unix.Lsetxattr(f.reference(), a.name, []byte(a.value), 0); err != nil && a.name != labelAttribute {
		return fmt.Errorf("set attribute %q: %w", a.name, err)
	}
	return nil
}

func attributeNames(f *file) ([]string, error) {
	if n, err := unix.Llistxattr(f.reference(), nil); err == unix.EOPNOTSUPP || err == nil && n == 0 {
		return nil, nil
	}
	var buffer [maxAttributeBytes]byte
	n, err := unix.Llistxattr(f.reference(), buffer[:])
	return strings.FieldsFunc(string(buffer[:max(n, 0)]), func(r rune) bool { return r == 0 }), err
}

// setMetadata makes a file of a copy match its entry, whose type it must have.
func setMetadata(f *file, e *entry) error {
	// The owner comes first, because changing it clears set-ID bits and capabilities.
	if err := unix.Fchownat(f.parent, f.name, int(e.uid), int(e.gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	// Even a new file has attributes, if its directory has a default ACL.
	present, err := attributeNames(f)
	if err != nil {
		return err
	}
	for _, name := range present {
		if name != labelAttribute && !slices.ContainsFunc(e.attributes, func(a attribute) bool { return a.name == name }) {
			if err := unix.Lremovexattr(f.reference(), name); err != nil && err != unix.ENODATA {
				return fmt.Errorf("remove attribute %q: %w", name, err)
			}
		}
	}
	for _, a := range e.attributes {
		if err := a.setOn(f); err != nil {
			return err
		}
	}
	if e.kind() != unix.S_IFLNK {
		if err := unix.Fchmodat(f.parent, f.name, uint32(e.mode&0o7777), 0); err != nil {
			return err
		}
	}
	return unix.UtimesNanoAt(f.parent, f.name, []unix.Timespec{e.accessed, e.modified}, unix.AT_SYMLINK_NOFOLLOW)
}

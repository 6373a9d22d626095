package tree

import (
	"context"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Copy makes target, which must not exist, a copy of a tree on the same node. It does not sync it.
func Copy(ctx context.Context, source, target string) error {
	if info, err := os.Lstat(source); err != nil {
		return err
	} else if info.IsDir() {
		_ = os.Mkdir(target, 0o700) // The writer fails without its root.
	} else {
		_ = os.WriteFile(target, nil, 0o600)
	}
	d := new(describer)
	return write(target, func(w *writer) error {
		return walk(ctx, source, func(f *file) error { return copyFile(ctx, d, w, f) })
	})
}

func copyFile(ctx context.Context, d *describer, w *writer, f *file) error {
	e, err := d.describe(f)
	if err == nil {
		err = d.remember(f, maxCopyNameBytes)
	}
	if err != nil {
		return err
	}
	e.fresh = true
	if err := w.apply(record{typ: entryRecord, entry: e}); err != nil || e.firstName != "" {
		return err
	}
	to := w.top()
	if err := d.eachAttribute(f, to.addAttribute); err != nil || !e.hasContent() {
		return err
	}
	from, err := f.open()
	if err != nil {
		return err
	}
	// XFS and Btrfs share the blocks, which takes no time.
	if unix.IoctlFileClone(int(to.handle.Fd()), int(from.Fd())) != nil {
		err = copySparse(ctx, from, to.handle, e.size)
	}
	return errors.Join(err, from.Close())
}

// addAttribute sets an attribute at once, because those of one file may not fit into memory. Only ACLs,
// capabilities and labels have to wait for the file's content and owner.
func (o *openEntry) addAttribute(a attribute) (err error) {
	if !strings.HasPrefix(a.name, "system.") && !strings.HasPrefix(a.name, "security.") {
		err = a.setOn(&o.at)
		a = attribute{name: a.name, isSet: true}
	}
	o.entry.attributes = append(o.entry.attributes, a)
	return err
}

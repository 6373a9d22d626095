// Package cgroup removes control groups that container runtimes leave behind.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const root = "/sys/fs/cgroup"

// Remove removes a cgroup and its descendants from every hierarchy. Their processes must have
// exited. It retries briefly, because the kernel may still report the cgroup as busy.
func Remove(path string) error { return remove(root, path) }

func remove(root, path string) error {
	if path = filepath.Clean("/" + path); path == "/" {
		return errors.New("the root control group cannot be removed")
	}
	list, err := hierarchies(root)
	if err != nil {
		return fmt.Errorf("remove control group: %w", err)
	}
	var errs []error
	for _, h := range list {
		if err := removeTree(filepath.Join(h, path)); err != nil {
			errs = append(errs, fmt.Errorf("remove control group: %w", err))
		}
	}
	return errors.Join(errs...)
}

// RemoveEmpty removes a cgroup from every hierarchy in which it has no children and no processes.
func RemoveEmpty(path string) error {
	list, err := hierarchies(root)
	if path = filepath.Clean("/" + path); err != nil || path == "/" {
		return err
	}
	for _, h := range list {
		if err := unix.Rmdir(filepath.Join(h, path)); err != nil && err != unix.ENOENT && err != unix.EBUSY {
			return fmt.Errorf("remove control group %s: %w", path, err)
		}
	}
	return nil
}

// hierarchies lists the cgroup hierarchies at root. On cgroup v2, root itself is the only one and
// its directories are groups. On v1, each directory is a hierarchy.
func hierarchies(root string) ([]string, error) {
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err == nil {
		return []string{root}, nil
	}
	entries, err := os.ReadDir(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var list []string
	for _, e := range entries {
		if e.IsDir() {
			list = append(list, filepath.Join(root, e.Name()))
		}
	}
	return list, nil
}

func removeTree(dir string) error {
	var dirs []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			dirs = append(dirs, path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, dir := range slices.Backward(dirs) {
		for attempt := 0; ; attempt++ {
			err := unix.Rmdir(dir)
			if err == nil || err == unix.ENOENT {
				break
			}
			if err != unix.EBUSY || attempt == 100 {
				return &fs.PathError{Op: "rmdir", Path: dir, Err: err}
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	return nil
}

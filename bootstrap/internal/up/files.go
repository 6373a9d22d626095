package up

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
)

// createdPaths returns patterns for all that Up creates in the cluster's directory, except
// cluster.json. A directory that matches is ours with its whole content. Directories with common
// names are listed file by file, because older versions of Up accepted any directory.
func (c Config) createdPaths() []string {
	patterns := []string{
		ConfigFile + ".new", "admin.conf", "admin.conf.new",
		"bin/xebec", "bin/.xebec-*",
		"upgrade/state.json*", "upgrade/upload", "upgrade/watchdog", "upgrade/log",
		"pki/*.crt", "pki/*.key", "pki/*.new", "pki/encryption.yaml", "pki/recovery.pub", "pki/rotation.json", "pki/pending.json",
		"runtime/.lock", "runtime/" + strings.Repeat("[0-9a-f]", 16) + "*",
	}
	for _, h := range c.processes() {
		patterns = append(patterns, h.name)
	}
	return patterns
}

// removeFiles deletes what Up created, and returns the relative paths of what else it found.
func (c Config) removeFiles(keepDir bool) (left []string, err error) {
	dir, err := os.Open(c.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	s := sweep{patterns: c.createdPaths()}
	if err := s.directory(dir, "", false); err != nil {
		return nil, err // cluster.json stays, so that Down can be run again
	}
	if err := os.Remove(filepath.Join(c.Dir, ConfigFile)); err != nil {
		return nil, err
	}
	left = slices.DeleteFunc(s.left, func(name string) bool { return name == ConfigFile || name == "lost+found" })
	slices.Sort(left)
	if keepDir {
		return left, nil
	}
	return left, host.RemoveIfEmpty(c.Dir)
}

// sweep deletes the paths that match its patterns. It works on directory descriptors, so that the
// kernel itself refuses to cross a mount or to follow a symbolic link.
type sweep struct {
	patterns []string
	left     []string
}

// directory sweeps the open directory at the relative path. If owned is true, everything in it
// belongs to Xebec.
func (s *sweep) directory(dir *os.File, relative string, owned bool) error {
	entries, err := dir.ReadDir(-1)
	errs := []error{err}
	for _, e := range entries {
		name := path.Join(relative, e.Name())
		leadsToMatch := slices.ContainsFunc(s.patterns, func(pattern string) bool { return path.Dir(pattern) == name })
		// Up makes no symbolic links outside the machines' own directories.
		ours := owned || host.MatchesAny(s.patterns, name) && e.Type() != fs.ModeSymlink
		var err error
		switch {
		case e.IsDir() && (ours || leadsToMatch):
			err = s.subdirectory(dir, name, ours)
		case ours:
			err = unix.Unlinkat(int(dir.Fd()), e.Name(), 0)
		default:
			s.left = append(s.left, name)
		}
		if err == unix.EXDEV || err == unix.EBUSY {
			s.left = append(s.left, name+" (a mount point)")
		} else if errno, ok := err.(unix.Errno); ok {
			errs = append(errs, &fs.PathError{Op: "remove", Path: filepath.Join(dir.Name(), e.Name()), Err: errno})
		} else {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// subdirectory sweeps a directory in parent, and removes it if that leaves it empty.
func (s *sweep) subdirectory(parent *os.File, relative string, owned bool) error {
	base := path.Base(relative)
	fd, err := unix.Openat2(int(parent.Fd()), base, &unix.OpenHow{
		Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV | unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(fd), filepath.Join(parent.Name(), base))
	defer dir.Close()
	before := len(s.left)
	if err := s.directory(dir, relative, owned); err != nil || len(s.left) > before {
		return err
	}
	return unix.Unlinkat(int(parent.Fd()), base, unix.AT_REMOVEDIR)
}

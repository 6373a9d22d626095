// Package sudo lets a command that runs under sudo write files for the user who started it.
package sudo

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/disk"
)

// Kubeconfig returns the kubeconfig file that the invoking user's kubectl reads. sudo sets HOME to
// root's, so the usual default would be a file that the user never sees.
func Kubeconfig() string {
	if caller, ok := invoker(); ok && os.Getenv(clientcmd.RecommendedConfigPathEnvVar) == "" {
		if u, err := user.LookupId(strconv.Itoa(caller.uid)); err == nil {
			return filepath.Join(u.HomeDir, clientcmd.RecommendedHomeDir, clientcmd.RecommendedFileName)
		}
	}
	return clientcmd.NewDefaultPathOptions().GetDefaultFilename()
}

// WriteFile atomically replaces the file at path, or the target of a link there, with one that only
// its owner can read. It creates missing directories.
//
// A file that belongs to a user other than root keeps its owner. Otherwise the file and the new
// directories go to the invoking user, if they are below a directory of that user or are new in a
// public one such as /tmp.
func WriteFile(path string, content []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	to := ownerFor(path)
	if err := mkdirAll(filepath.Dir(path), to); err != nil {
		return err
	}
	err = disk.Replace(path, filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+"*"), 0o600, func(f *os.File) error {
		_, err := f.Write(content)
		return errors.Join(err, to.take(f))
	})
	if errors.Is(err, disk.ErrNotDurable) {
		return nil // A home directory may be on any file system.
	}
	return err
}

// Give hands a file that root has just created to the invoking user, as WriteFile would.
func Give(f *os.File) error {
	path, err := filepath.Abs(f.Name())
	if err != nil {
		return err
	}
	// The rule for new files applies, so it is asked about a name that does not exist.
	return ownerFor(path + ".new").take(f)
}

type owner struct{ uid, gid int }

// unchanged leaves a file to its creator. Windows rejects even a chown that does nothing.
var unchanged = owner{-1, -1}

func (o owner) take(f *os.File) error {
	if o == unchanged {
		return nil
	}
	return f.Chown(o.uid, o.gid)
}

// invoker returns the user who ran sudo, unless that is root.
func invoker() (owner, bool) {
	uid, err1 := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, err2 := strconv.Atoi(os.Getenv("SUDO_GID"))
	return owner{uid, gid}, os.Geteuid() == 0 && err1 == nil && err2 == nil && uid > 0
}

func ownerFor(path string) owner {
	if os.Geteuid() != 0 {
		return unchanged
	}
	caller, underSudo := invoker()
	nearest := true // p is the first element, going up, that exists
	for p := path; p != filepath.Dir(p); p = filepath.Dir(p) {
		info, err := os.Stat(p)
		if err != nil {
			continue
		}
		uid, gid := disk.Owner(info)
		public := nearest && info.IsDir() && info.Mode()&0o002 != 0
		switch {
		case p == path && uid != 0:
			return owner{uid, gid}
		case underSudo && (uid == caller.uid || public):
			return caller
		}
		nearest = false
	}
	return unchanged
}

func mkdirAll(dir string, to owner) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := mkdirAll(filepath.Dir(dir), to); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil || to == unchanged {
		return err
	}
	return os.Lchown(dir, to.uid, to.gid)
}

//go:build linux && !client

package host

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/disk"
)

// CopyProgram copies by way of a temporary file, because the old program may be running.
func CopyProgram(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	return disk.Replace(to, filepath.Join(filepath.Dir(to), ".xebec-*"), 0o600, func(out *os.File) error {
		labelAsProgram(out)
		_, err := io.Copy(out, in)
		return errors.Join(err, out.Chmod(0o755))
	})
}

// labelAsProgram gives f the SELinux label of the system's programs. With the label of /var/lib,
// an enforcing policy would not let systemd run it. Hosts without SELinux have no label to copy.
func labelAsProgram(f *os.File) {
	const attribute = "security.selinux"
	label := make([]byte, 256)
	if n, err := unix.Getxattr("/usr/bin/env", attribute, label); err == nil {
		_ = unix.Fsetxattr(int(f.Fd()), attribute, label[:n], 0) // if it matters, the start says so
	}
}

// InstallSelf copies the running program to path.
func InstallSelf(path string) error {
	self, err := os.Executable()
	if err != nil || self == path {
		return err
	}
	return CopyProgram(self, path)
}

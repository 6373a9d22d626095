package sudo

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"
)

func asUser(t *testing.T, uid string) {
	if os.Geteuid() != 0 {
		t.Skip("changing owners needs root")
	}
	t.Setenv("SUDO_UID", uid)
	t.Setenv("SUDO_GID", uid)
}

func TestOwners(t *testing.T) {
	asUser(t, "1234")
	t.Chdir(t.TempDir())
	err := errors.Join(
		os.Mkdir("home", 0o755), os.Chown("home", 1234, 1234),
		os.Mkdir("public", 0o755), os.Chmod("public", 0o777|os.ModeSticky), os.WriteFile("public/roots", nil, 0o600),
		os.WriteFile("others", nil, 0o600), os.Chown("others", 4321, 4321),
		os.WriteFile("target", nil, 0o600), os.Symlink("../target", "home/link"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"home/.kube/config", "home/link", "public/new", "public/roots", "others", "etc/config"} {
		if err := WriteFile(path, []byte("text")); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]uint32{
		"home/.kube": 1234, "home/.kube/config": 1234, "public/new": 1234,
		"others": 4321, "public/roots": 0, "target": 0, "etc": 0, "etc/config": 0,
	} {
		info, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Sys().(*syscall.Stat_t).Uid; got != want {
			t.Errorf("%s belongs to %d, want %d", path, got, want)
		}
		if !info.IsDir() && (info.Mode() != 0o600 || info.Size() != 4) {
			t.Errorf("%s has mode %v and %d bytes", path, info.Mode(), info.Size())
		}
	}
}

func TestKubeconfigIsTheInvokers(t *testing.T) {
	nobody, err := user.Lookup("nobody")
	if err != nil {
		t.Skip(err)
	}
	asUser(t, nobody.Uid)
	for variable, want := range map[string]string{"": filepath.Join(nobody.HomeDir, ".kube", "config"), "/chosen": "/chosen"} {
		t.Setenv("KUBECONFIG", variable)
		if got := Kubeconfig(); got != want {
			t.Errorf("with KUBECONFIG=%s: got %s, want %s", variable, got, want)
		}
	}
}

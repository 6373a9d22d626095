//go:build guest

// Package guest tests Xebec on an ordinary host: Debian with systemd and cgroup v2, emulated by
// QEMU. It covers what namespaces cannot, such as units, reboots and distribution firewalls. Run it
// with `make test-guest`, or some of it with `make test-guest RUN=regexp`.
//
// A test calls boot for a guest of its own, with a fresh disk, install for the package, and then
// run for each shell command. The guest has no route out. Emulation is about ten times slower than
// the host, so these tests check function and never speed.
package guest

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

var (
	debFile = flag.String("deb", "", "`file` with the package to test; make test-guest builds it")
	logsDir = flag.String("logs", os.TempDir(), "`directory` for the console output and the journal of failed tests")
	hold    = flag.Duration("hold", 0, "keep the guest of a failed test running for this long, and print how to log in")
)

// imageDir holds the kernel, the disk and the SSH keys that build.sh made.
var imageDir string

func TestMain(m *testing.M) {
	flag.Parse()
	if err := buildImage(); err != nil {
		fmt.Fprintln(os.Stderr, "guest:", err)
		os.Exit(1)
	}
	m.Run()
}

func buildImage() error {
	for program, debianPackage := range map[string]string{"qemu-system-x86_64": "qemu-system-x86", "qemu-img": "qemu-utils"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is missing: apt-get install %s", program, debianPackage)
		}
	}
	var out bytes.Buffer
	build := exec.Command("./build.sh")
	build.Stdout, build.Stderr = &out, os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build the image: %w", err)
	}
	imageDir = strings.TrimSpace(out.String())
	return nil
}

// lockMachine waits until no other guest runs on this machine, and holds the lock until the test
// ends. Two emulators on a small machine would make each other's tests time out.
func lockMachine(t *testing.T) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(filepath.Dir(imageDir), "run.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		t.Logf("waiting for another guest to end (lock file %s)", f.Name())
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		t.Fatalf("lock %s: %v", f.Name(), err)
	}
}

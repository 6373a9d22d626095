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
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

var (
	debFile = flag.String("deb", "", "`file` with the package to test; make test-guest builds it")
	armFile = flag.String("deb-arm64", "", "`file` with the package for arm64; make test-systems builds it")
	logsDir = flag.String("logs", os.TempDir(), "`directory` for the console output and the journal of failed tests")
	hold    = flag.Duration("hold", 0, "keep the guest of a failed test running for this long, and print how to log in")
)

// machine is a kind of guest.
type machine struct {
	image      string // the argument of build.sh
	arm64      bool
	kernelArgs string
}

// emulator returns QEMU's command for the architecture, the serial console, and QEMU's package.
func (m machine) emulator() (command []string, console, debianPackage string) {
	if m.arm64 {
		return []string{"qemu-system-aarch64", "-machine", "virt", "-cpu", "cortex-a72"}, "ttyAMA0", "qemu-system-arm"
	}
	return []string{"qemu-system-x86_64", "-cpu", "qemu64"}, "ttyS0", "qemu-system-x86"
}

// buildImage returns the directory with the kernel, the disk and the SSH keys that build.sh made.
func (m machine) buildImage(t *testing.T) string {
	t.Helper()
	command, _, debianPackage := m.emulator()
	for program, debianPackage := range map[string]string{command[0]: debianPackage, "qemu-img": "qemu-utils"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is missing: apt-get install %s", program, debianPackage)
		}
	}
	build := exec.Command("./build.sh", m.image)
	build.Stderr = os.Stderr
	out, err := build.Output()
	if err != nil {
		t.Fatalf("build the image: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// lockMachine waits until no other guest runs on this machine, and holds the lock until the test
// ends. Two emulators on a small machine would make each other's tests time out.
func lockMachine(t *testing.T, imageDir string) {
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

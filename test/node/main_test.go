// Package node runs pods in real containers: the kubelet with a containerd of its own.
//
// The test starts itself anew as the first process of namespaces of its own (processes, mounts, network). When it ends,
// however it ends, the kernel takes away every process, mount and link it made.
package node

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

// insideVariable is set in the process that has namespaces of its own; it names the cgroup of its pods.
const insideVariable = "XEBEC_TEST_NODE_CGROUP"

// why no test here can run; empty: they can.
var skip string

func TestMain(m *testing.M) {
	if os.Getenv(insideVariable) != "" {
		if err := setUp(); err != nil {
			fmt.Fprintln(os.Stderr, "set up namespaces:", err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	if skip = namespacetest.Missing(); skip != "" {
		os.Exit(m.Run())
	}
	if _, err := bundle.Find(runtimeDir(), ""); err != nil {
		skip = "there is no container runtime; deploy/runtime/build.sh makes it: " + err.Error()
		os.Exit(m.Run())
	}
	os.Exit(runInside())
}

func runtimeDir() string {
	if dir := os.Getenv("XEBEC_RUNTIME_DIR"); dir != "" {
		return dir
	}
	dir, err := filepath.Abs("../../dist/runtime")
	if err != nil {
		return "../../dist/runtime"
	}
	return dir
}

func runInside() int {
	runtime.LockOSThread() // the child is killed when the thread that started it ends
	group := fmt.Sprintf("/xebec-test-%d", os.Getpid())
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideVariable+"="+group)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS,
		Pdeathsig:  syscall.SIGKILL,
	}
	err := cmd.Run()
	if cleanErr := cgroup.Remove(group); cleanErr != nil {
		fmt.Fprintln(os.Stderr, cleanErr)
	}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		return max(exit.ExitCode(), 1)
	case err != nil:
		fmt.Fprintln(os.Stderr, "run the tests in namespaces:", err)
		return 1
	}
	return 0
}

// setUp gives the namespaces what a node needs.
func setUp() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	for _, m := range []struct{ kind, at string }{{"proc", "/proc"}, {"tmpfs", "/run"}} {
		if err := unix.Mount(m.kind, m.at, m.kind, unix.MS_NOSUID|unix.MS_NODEV, ""); err != nil {
			return fmt.Errorf("mount %s: %w", m.at, err)
		}
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(lo)
}

// Package namespacetest supports tests that build networks and hosts from Linux namespaces.
package namespacetest

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Missing returns why such tests cannot run here, or "" if they can. Being root is not enough,
// because root in most containers lacks the capabilities.
func Missing() string {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return "the capabilities cannot be read: " + err.Error()
	}
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	if data[0].Effective&needed != needed {
		return "making namespaces needs root that may administer the system and its network"
	}
	probe := exec.Command("true") // a container's profile may forbid what the capabilities allow
	probe.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET}
	if err := probe.Run(); err != nil {
		return "namespaces cannot be made: " + err.Error()
	}
	for _, program := range []string{"ip", "nft", "nsenter", "pgrep"} {
		if _, err := exec.LookPath(program); err != nil {
			return "needs the program " + program + ": run `test/install.sh ci`"
		}
	}
	return ""
}

// Need skips the test where it cannot make namespaces.
func Need(t testing.TB) {
	t.Helper()
	if reason := Missing(); reason != "" {
		t.Skip(reason)
	}
}

// Enter moves the test's goroutine into a new, empty network namespace, which is removed with the
// test.
func Enter(t testing.TB) {
	t.Helper()
	Need(t)
	runtime.LockOSThread() // never unlocked: the thread, and the namespace with it, end with the test's goroutine
	ns, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ns.Close() })
}

// Isolate runs the calling test in a child process that has mount and network namespaces of its own,
// so that all its goroutines are inside them. It returns true in that child. In the parent it
// reports the child's result and returns false, and the test must return.
func Isolate(t *testing.T) bool {
	t.Helper()
	const variable = "XEBEC_TEST_ISOLATED"
	if os.Getenv(variable) == t.Name() {
		return true
	}
	Need(t)
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.timeout=10m", "-test.v")
	if dir := flag.Lookup("test.gocoverdir").Value.String(); dir != "" { // The parent's profile then includes the child.
		cmd.Args = append(cmd.Args, "-test.gocoverdir="+dir)
	}
	cmd.Env = append(os.Environ(), variable+"="+t.Name())
	// Go also makes all mounts private when it unshares the mount namespace.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	} else if bytes.Contains(out, []byte("--- SKIP: "+t.Name()+" ")) {
		t.Skipf("%s", out)
	}
	return false
}

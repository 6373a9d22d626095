package namespacetest

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/vishvananda/netns"
)

// Network is a network namespace that is removed with the test.
type Network struct {
	t      testing.TB
	handle netns.NsHandle
}

// NewNetwork returns a namespace that has only its loopback interface.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	Need(t)
	n := &Network{t: t}
	if err := onOwnThread(func() (err error) { n.handle, err = netns.New(); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.handle.Close() })
	n.Run("ip link set lo up")
	return n
}

// Path names the namespace for other programs.
func (n *Network) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.handle) }

// Do calls f inside the namespace. Sockets that f opens stay there, but its goroutines are outside.
func (n *Network) Do(f func() error) error { return In(n.Path(), f) }

// In is Do for the network namespace at a path.
func In(path string, f func() error) error {
	handle, err := netns.GetFromPath(path)
	if err != nil {
		return err
	}
	defer handle.Close()
	return onOwnThread(func() error {
		if err := netns.Set(handle); err != nil {
			return err
		}
		return f()
	})
}

// Try runs a shell script inside the namespace, up to its first failing command.
func (n *Network) Try(script string) (string, error) {
	out, err := exec.Command("nsenter", "--net="+n.Path(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return string(out), err
}

// Run is Try for a script that must succeed.
func (n *Network) Run(script string) string {
	n.t.Helper()
	out, err := n.Try(script)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// onOwnThread runs f on a thread that ends with it.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

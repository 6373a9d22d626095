//go:build conformance

package conformance

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/bootstrap"
)

var (
	peers = flag.String("peers", "", "folder with the programs that are built from the module in peer; logs are left below it")
	focus = flag.String("focus", "", "only tests whose name matches this regular expression")
	procs = flag.Int("procs", 12, "how many tests run at a time on one cluster; most of them mostly wait")
)

func peer(name string) string { return filepath.Join(*peers, name) }

// TestMain re-executes the tests as the first process of a separate machine.
func TestMain(m *testing.M) {
	const inside = "XEBEC_CONFORMANCE_INSIDE"
	var err error
	if os.Getenv(inside) == "" {
		runtime.LockOSThread() // the signal is sent when this thread ends
		again := exec.Command("/proc/self/exe", os.Args[1:]...)
		again.Env, again.Stdout, again.Stderr = append(os.Environ(), inside+"=1", "NO_PROXY=*"), os.Stdout, os.Stderr
		again.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
		}
		err = again.Run()
	} else if err = furnish(); err == nil {
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests in namespaces of their own:", err)
		os.Exit(1)
	}
}

// furnish makes every address of masters and nodes a local one. Nothing else can be reached.
func furnish() error {
	if err := syscall.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	loopback, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(loopback); err != nil {
		return err
	}
	hosts := bootstrap.Defaults().Subnet
	return netlink.AddrAdd(loopback, &netlink.Addr{IPNet: &net.IPNet{IP: hosts.Addr().Next().AsSlice(), Mask: net.CIDRMask(hosts.Bits(), 32)}})
}

// Package uptest runs a cluster with `xebec up` for end-to-end tests.
package uptest

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/machine"
	"github.com/xebec-io/xebec/internal/namespacetest"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/program"
)

// Limit is what a step may take on a machine that is busy with something else.
const Limit = 4 * time.Minute

// Cluster is one that `xebec up` started. Its methods fail the test on errors.
type Cluster struct {
	testing.TB
	Xebec, Name, Dir, Kubeconfig string
	Subnet                       netip.Prefix
	API                          *kubernetes.Clientset

	flags []string
}

// Start runs an isolated cluster of three masters and two nodes until the test ends, and then checks
// that nothing is left of it. Only names and addresses differ from the defaults, so that it can run
// next to another cluster. The flags are passed to `xebec up`.
func Start(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	return start(t, "xt", firstNetwork, flags)
}

// StartSecond is Start for a test that has a cluster already.
func StartSecond(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	return start(t, "xu", secondNetwork, flags)
}

const firstNetwork, secondNetwork = 215, 214

// Address returns an address of the subnet that Start will use, for its flags.
func Address(host byte) netip.Addr { return address(firstNetwork, host) }

func address(network, host byte) netip.Addr {
	return netip.AddrFrom4([4]byte{10, network, byte(os.Getpid()), host})
}

func start(t testing.TB, prefix string, network byte, flags []string) *Cluster {
	t.Helper()
	namespacetest.Need(t)
	// Sockets have short names, so the directory must be near the root.
	dir, err := os.MkdirTemp("", "xebec")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("NO_PROXY", "*") // whatever leads this machine to the internet does not lead to the cluster
	c := &Cluster{
		TB: t, Xebec: program.Xebec(t), Name: fmt.Sprint(prefix, os.Getpid()), Dir: filepath.Join(dir, "c"), Kubeconfig: filepath.Join(dir, "kubeconfig"),
		Subnet: netip.PrefixFrom(address(network, 0), 24), flags: flags,
	}
	t.Cleanup(func() {
		if t.Failed() {
			c.ShowLogs()
		}
		if out, err := exec.Command(c.Xebec, "down", "--dir", c.Dir).CombinedOutput(); err != nil {
			t.Errorf("down: %v\n%s", err, out)
		}
		c.checkGone()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	t.Log(c.Up())
	config, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	config.QPS = -1
	if c.API, err = kubernetes.NewForConfig(config); err != nil {
		t.Fatal(err)
	}
	return c
}

// In returns the cluster for a subtest.
func (c Cluster) In(t testing.TB) *Cluster {
	c.TB = t
	return &c
}

// Up starts the machines that are not running, and waits until the cluster is ready.
func (c *Cluster) Up() string {
	c.Helper()
	return c.Run(append([]string{
		"up", "--isolated", "--name", c.Name, "--dir", c.Dir, "--subnet", c.Subnet.String(), "--kubeconfig", c.Kubeconfig, "--example=false",
	}, c.flags...)...)
}

// checkGone looks for what `xebec down` should have removed.
func (c *Cluster) checkGone() {
	c.Helper()
	links, err := netlink.LinkList()
	if err != nil {
		c.Error(err)
	}
	for _, l := range links {
		if a := l.Attrs(); a.Name == c.Name+"0" {
			c.Errorf("link %s is left", a.Name)
		}
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil {
		c.Error(err)
	}
	own := c.Subnet.Addr().As4()
	metric := int(own[1])<<16 | int(own[2])<<8 | 1 // of the routes to pods and services, which other clusters have as well
	for _, r := range routes {
		if r.Dst == nil {
			continue
		}
		if to, _ := netip.AddrFromSlice(r.Dst.IP.To4()); c.Subnet.Contains(to) || r.Priority == metric {
			c.Errorf("route %v is left", r)
		}
	}
	if left, _ := filepath.Glob("/sys/fs/cgroup/*/" + c.Name); len(left) > 0 {
		c.Errorf("control groups are left: %v", left)
	}
	if _, err := os.Stat(c.Dir); !os.IsNotExist(err) {
		c.Errorf("files are left: %v", err)
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil || bytes.Contains(mounts, []byte(c.Dir)) {
		c.Errorf("mounts are left (%v):\n%s", err, mounts)
	}
	if left, _ := exec.Command("pgrep", "-af", c.Dir).Output(); len(left) > 0 {
		c.Errorf("processes are left:\n%s", left)
	}
}

// Run runs a command of xebec and returns what it printed.
func (c *Cluster) Run(args ...string) string {
	c.Helper()
	out, err := exec.Command(c.Xebec, args...).CombinedOutput()
	if err != nil {
		c.Fatalf("xebec %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// Kubectl runs `xebec kubectl` and returns what it printed.
func (c *Cluster) Kubectl(args ...string) string {
	c.Helper()
	return c.Run(append([]string{"kubectl", "--kubeconfig", c.Kubeconfig}, args...)...)
}

// Eventually waits until ok returns nil.
func (c *Cluster) Eventually(what string, ok func() error) {
	c.Helper()
	var err error
	for end := time.Now().Add(Limit); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err = ok(); err == nil {
			return
		}
	}
	c.Fatalf("%s: %v", what, err)
}

// ShowLogs logs the end of each machine's log.
func (c *Cluster) ShowLogs() {
	logs, _ := filepath.Glob(filepath.Join(c.Dir, "*", machine.LogFile))
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		c.Logf("%s:\n%s", name, text[max(0, len(text)-4000):])
	}
}

// Status returns the output of `xebec status`, even if a part of the cluster times out.
func (c *Cluster) Status() string {
	out, _ := exec.Command(c.Xebec, "status", "--dir", c.Dir).CombinedOutput()
	return string(out)
}

// Leader returns the name of the master that leads the store.
func (c *Cluster) Leader() (name string) {
	c.Helper()
	c.Eventually("the store has a leader", func() error {
		status := c.Status()
		for line := range strings.Lines(status) {
			if words := strings.Fields(line); len(words) == 7 && words[3] == "leader" {
				name = words[0]
				return nil
			}
		}
		return fmt.Errorf("status:\n%s", status)
	})
	return name
}

// Machine returns a running master or node.
func (c *Cluster) Machine(name string) machine.Machine {
	c.Helper()
	m, alive, err := machine.Find(filepath.Join(c.Dir, name))
	if err != nil || !alive {
		c.Fatalf("%s is not running: %v", name, err)
	}
	return m
}

// PowerOff kills all processes of a master or node, and waits until they are gone.
func (c *Cluster) PowerOff(name string) {
	c.Helper()
	m := c.Machine(name)
	if err := m.Kill(); err != nil {
		c.Fatal(err)
	}
	c.Eventually(name+" is off", func() error {
		if m.Alive() {
			return errors.New("its first process still exists")
		}
		return nil
	})
}

// Apply applies a file of manifests, in which XEBEC_IMAGE stands for the program's own image.
func (c *Cluster) Apply(file string) {
	c.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		c.Fatal(err)
	}
	cmd := exec.Command(c.Xebec, "kubectl", "--kubeconfig", c.Kubeconfig, "apply", "-f", "-")
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(string(text), "XEBEC_IMAGE", release.Image()))
	if out, err := cmd.CombinedOutput(); err != nil {
		c.Fatalf("apply %s: %v\n%s", file, err, out)
	}
}

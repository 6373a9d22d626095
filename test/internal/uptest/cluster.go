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
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/internal/releasetest"
	"github.com/xebec-io/xebec/test/program"
)

// Limit is what a step may take on a machine that is busy with something else.
const Limit = waittest.Limit

// Cluster is one of `xebec up`. Its methods fail the test on errors.
type Cluster struct {
	testing.TB
	Xebec, Name, Dir, Kubeconfig string
	Subnet                       namespacetest.Subnet
	API                          *kubernetes.Clientset

	flags []string
}

// Start runs an isolated cluster of three masters and two nodes until the test ends, and then checks
// that nothing is left of it. Only names and addresses differ from the defaults, so that it can run
// next to other clusters. The flags are passed to `xebec up`.
func Start(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	return New(t).Start(flags...)
}

// New returns a cluster that has its name and addresses, but is not started yet.
func New(t testing.TB) *Cluster {
	t.Helper()
	namespacetest.Need(t)
	// Sockets have short names, so the directory must be near the root.
	dir, err := os.MkdirTemp("", "xebec")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("NO_PROXY", "*") // whatever leads this machine to the internet does not lead to the cluster
	t.Setenv("KUBECACHEDIR", filepath.Join(dir, "cache"))
	subnet := namespacetest.ReserveSubnet(t)
	c := &Cluster{TB: t, Xebec: program.Xebec(t), Name: subnet.Name, Subnet: subnet, Dir: filepath.Join(dir, "c"), Kubeconfig: filepath.Join(dir, "kubeconfig")}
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
	namespacetest.IfKilled(t, `"$1" down --dir "$2" && rm -r "$3"`, c.Xebec, c.Dir, dir)
	return c
}

// Start starts a cluster that New returned.
func (c *Cluster) Start(flags ...string) *Cluster {
	c.Helper()
	c.flags = flags
	c.Log(c.Up())
	return c.connect()
}

// StartRelease is Start with the program of a release. All other methods use the current program.
func (c *Cluster) StartRelease(commit string, flags ...string) *Cluster {
	c.Helper()
	c.flags = flags
	c.Setenv("XEBEC_RUNTIME_DIR", filepath.Join(filepath.Dir(c.Xebec), "../dist/runtime"))
	released := *c
	released.Xebec = releasetest.Program(c.TB, commit)
	if commit == releasetest.First {
		c.Log(released.up()) // Its clusters are always isolated.
	} else {
		c.Log(released.Up())
	}
	return c.connect()
}

// Connect returns a cluster of `xebec init`, given its hosts' directory and the text of a kubeconfig.
func Connect(t testing.TB, dir, kubeconfig string) *Cluster {
	t.Helper()
	t.Setenv("KUBECACHEDIR", t.TempDir())
	c := &Cluster{TB: t, Xebec: program.Xebec(t), Dir: dir, Kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
	c.must(os.WriteFile(c.Kubeconfig, []byte(kubeconfig), 0o600))
	return c.connect()
}

func (c *Cluster) connect() *Cluster {
	c.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig)
	if err != nil {
		c.Fatal(err)
	}
	config.QPS = -1
	if c.API, err = kubernetes.NewForConfig(config); err != nil {
		c.Fatal(err)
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
	return c.up("--isolated")
}

func (c *Cluster) up(flags ...string) string {
	c.Helper()
	return c.Run(slices.Concat([]string{
		"up", "--name", c.Name, "--dir", c.Dir, "--subnet", c.Subnet.String(), "--kubeconfig", c.Kubeconfig, "--example=false",
	}, flags, c.flags)...)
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
	waittest.Until(c.TB, what, ok)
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
	c.Kubectl("apply", "-f", WithImage(c.TB, file, release.Image()))
}

// WithImage returns the path of a copy of file, which has image in place of XEBEC_IMAGE.
func WithImage(t testing.TB, file, image string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(file))
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(path, bytes.ReplaceAll(text, []byte("XEBEC_IMAGE"), []byte(image)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

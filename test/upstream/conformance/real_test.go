//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

// lastSubnet counts the clusters of startReal, which may run at the same time.
var lastSubnet atomic.Int32

// startReal returns the cluster of `xebec up`: three masters, and two nodes that run containers
// from the images of images.sh. The flags are passed to `xebec up`.
func startReal(t *testing.T, flags ...string) *cluster {
	c := newCluster(t)
	dir, err := os.MkdirTemp("", "xc") // the names of sockets and links have to be short
	c.must(err)
	c.must(os.Chmod(dir, 0o711)) // The root of a user namespace must reach its rootfs.
	c.admin = filepath.Join(c.dir, "admin.conf")
	xebec := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(c.program, append(args, "--dir="+dir)...).CombinedOutput(); err != nil {
			t.Fatalf("xebec %s: %v\n%s", args[0], err, out)
		}
	}
	t.Cleanup(func() { xebec("down") })
	t.Cleanup(func() { c.saveLogs(dir) })
	network := fmt.Sprint("10.216.", lastSubnet.Add(1))
	xebec(append([]string{
		"up", "--isolated", "--name=" + filepath.Base(dir), "--subnet=" + network + ".0/24", "--kubeconfig=" + c.admin, "--example=false",
		"--registry-mirror=" + registryName + "=http://" + network + ".1:" + c.serveRegistry(),
	}, flags...)...)
	xebec("image", "import", peer("images.tar"))
	return c
}

// saveLogs copies those of the machines, which go with the cluster.
func (c *cluster) saveLogs(dir string) {
	logs, err := filepath.Glob(filepath.Join(dir, "*", machine.LogFile))
	c.must(err)
	for _, path := range logs {
		text, err := os.ReadFile(path)
		c.must(err)
		c.must(os.WriteFile(filepath.Join(c.logs, filepath.Base(filepath.Dir(path))+".log"), text, 0o644))
	}
}

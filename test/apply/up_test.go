package apply

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/hosttest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

// The findings quote what a crashing container has printed, and the bundle must not.
func TestBundleOfUp(t *testing.T) {
	needLong(t)
	c := uptest.Start(t, "--masters=1", "--nodes=1", "--disable=snapshots,volumes,gateway-api,ingress,resource-metrics,metrics,logs,dashboard")
	s := &site{Site: &hosttest.Site{TB: t, Xebec: c.Xebec, Dir: t.TempDir()}, client: []string{c.Xebec}, env: []string{"PATH=" + os.Getenv("PATH")}}
	c.Run("kubectl", "--kubeconfig", c.Kubeconfig, "run", "crash", "--image", release.Image(), "--", "planted-in-the-output")
	s.Eventually("why quotes the output", func() error {
		if out := c.Run("why", "--dir", c.Dir); !strings.Contains(out, "planted-in-the-output") {
			return errors.New(out)
		}
		return nil
	})

	var b bundle
	s.Eventually("the findings have the pod", func() error { // they do not while it runs for a moment
		if b = s.bundle("--dir", c.Dir); !strings.Contains(b["cluster/findings.json"], `"crash"`) {
			return errors.New(b["cluster/findings.json"])
		}
		return nil
	})
	s.Must(b.has("cluster/status.txt", "hosts/machine/certificates.txt", "hosts/master-1/xebec.log", "hosts/node-1/containerd.log"))
	s.Contains("the node's network", b["hosts/node-1/network.txt"], []string{"eth0", ".101/24"})
	s.Contains("errors.txt", "none"+b["errors.txt"]+".", []string{"none."})
	for name, text := range b {
		s.lacks(name, text, "planted-", "PRIVATE KEY")
	}
}

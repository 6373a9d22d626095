package upgrade

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/test/internal/releasetest"
	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/internal/workertest"
)

// upReleased starts a cluster with `xebec up` of a release.
func (c *cluster) upReleased(commit string) *uptest.Cluster {
	up := uptest.New(c).StartRelease(commit)
	host := func(n byte) string { return up.Subnet.Host(n).String() }
	c.kubeconfig, c.masters, c.nodes = up.Kubeconfig, []string{host(11), host(12), host(13)}, []string{host(101), host(102)}
	return up
}

func TestUpInPlace(t *testing.T) { releasetest.Each(t, releasetest.All, testUpInPlace) }

func testUpInPlace(t *testing.T, commit string) {
	c := newCluster(t)
	dir := c.upReleased(commit).Dir
	dns := c.dnsBuilds()
	check := c.startLoad()

	c.run("upgrade", "--dir", dir, "--yes", patient)
	c.runs(c.buildID(c.xebec), 5)
	check()

	// The first release empties its proxy's rules when it starts, so requests would fail here.
	before := c.containers()
	c.run("upgrade", "--dir", dir, "--yes", patient, "--rollback")
	if got := c.dnsBuilds(); !slices.Equal(got, dns) {
		t.Errorf("after the rollback, the DNS pods have the builds %q", got)
	}
	c.run("upgrade", "--dir", dir, "--yes", patient)
	c.run("upgrade", "--dir", dir, "--yes", "--finalize")
	c.fails("was finalized", "upgrade", "--dir", dir, "--yes", "--rollback")
	c.runs(c.buildID(c.xebec), 5)
	if after := c.containers(); after != before {
		t.Errorf("the application's containers were\n%sand are\n%s", before, after)
	}

	// The new nodes can also delete the pods that the old ones started.
	c.kubectl("delete", "deployment", "web", "--cascade=foreground", "--timeout=2m")
}

func TestUpUndoesBrokenPrograms(t *testing.T) {
	c := newCluster(t)
	dir := c.upReleased(releasetest.First).Dir
	check := c.startLoad()
	c.undoesBroken(c.xebec, "--dir", dir)
	check()
}

// An upgraded cluster ends up with the permissions of a new one, also after a rollback.
func TestUpgradeConfinesWorkers(t *testing.T) {
	c := newCluster(t)
	up := c.upReleased(releasetest.Latest)
	worker := workertest.Use(up, filepath.Join(up.Dir, "bin", "xebec"))
	c.askIngress = worker.AskIngress
	check := c.startLoad()
	for _, step := range []string{patient, "--rollback", patient, "--finalize"} {
		if out := c.run("upgrade", "--dir", up.Dir, "--yes", patient, step); strings.Contains(out, "warning: an add-on") {
			t.Error("permissions were kept")
		}
		worker.AwaitAddons()
	}
	check()
	worker.Check()
}

package upgrade

import (
	"slices"
	"testing"

	"github.com/xebec-io/xebec/test/internal/releasetest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

// upReleased starts a cluster with `xebec up` of a release, and returns its directory.
func (c *cluster) upReleased(commit string) string {
	up := uptest.New(c).StartRelease(commit)
	host := func(n byte) string { return up.Subnet.Host(n).String() }
	c.kubeconfig, c.masters, c.nodes = up.Kubeconfig, []string{host(11), host(12), host(13)}, []string{host(101), host(102)}
	return up.Dir
}

func TestUpInPlace(t *testing.T) { releasetest.Each(t, releasetest.All, testUpInPlace) }

func testUpInPlace(t *testing.T, commit string) {
	c := newCluster(t)
	dir := c.upReleased(commit)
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
	dir := c.upReleased(releasetest.First)
	check := c.startLoad()
	c.undoesBroken(c.xebec, "--dir", dir)
	check()
}

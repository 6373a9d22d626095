//go:build guest

package guest

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
)

var imageFile = flag.String("image", "", "`file` with the container image; make test-guest-image builds it")

// TestContainerImage in test/up does more, but on the cgroups of the machine that it runs on.
func TestContainerOnCgroupV2(t *testing.T) {
	if *imageFile == "" {
		t.Skip("make test-guest-image runs this")
	}
	g := boot(t)
	g.install()
	allButDNS := slices.DeleteFunc(bootstrap.AddonNames(), func(name string) bool { return name == "dns" })
	g.run("xebec init --disable dns," + strings.Join(allButDNS, ","))
	g.run("xebec image import " + g.share(*imageFile))
	g.run("sed 's,XEBEC_IMAGE,xebec.io/host:" + release.Version + ",; s/args: ./&\"--disable=" + strings.Join(allButDNS, ",") + "\", /' " +
		g.share("../up/testdata/host.yaml") + " | xebec kubectl apply -f -")
	g.eventually("the inner cluster is ready", g.succeeds("grep -r 'This host is ready' /var/log/pods/default_host_*"))
	// The outer cluster has no DNS server.
	cgroup := g.run("cat /proc/$(pgrep -f 'xebec dn[s]')/cgroup")
	if outer := g.run("cat /proc/$(pgrep -f 'xebec containe[r]')/cgroup"); !strings.HasPrefix(cgroup, strings.TrimSuffix(outer, "init")) {
		t.Errorf("a pod is in %s, and the container in %s", cgroup, outer)
	}
	g.run("xebec kubectl exec host -- xebec status --check")
}

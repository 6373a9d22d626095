// Package dashboard runs the dashboard's browser tests and benchmark against real clusters. What the
// browser does is in addons/dashboard/web/e2e.
package dashboard

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	browser = flag.Bool("dashboard.browser", false, "run the tests that need Node.js and Chromium")
	only    = flag.String("dashboard.run", "", "run only the browser tests whose names match this regular expression")
)

func TestBrowser(t *testing.T) {
	if !*browser {
		t.Skip("run `make test-dashboard`")
	}
	c := uptest.Start(t, "--nodes", "1", "--disable", "volumes,snapshots,gateway-api")
	c.ImportImage("dashboard.test/shell:1", []string{"/bin/sh", "/bin/sleep", "/bin/stty"}, nil)
	c.Kubectl("apply", "-f", "../../internal/apis/volumeapi/resources.yaml") // without their controller
	c.Kubectl("apply", "-f", "testdata/widgets.yaml")
	c.Kubectl("wait", "--for", "condition=Established", "--timeout", uptest.Limit.String(), "-f", "testdata/widgets.yaml")
	c.Kubectl("apply", "-f", "testdata/objects.yaml")

	// These are the commands of docs/operate/dashboard.md.
	c.Kubectl("-n", "kube-system", "scale", "deployment", "xebec-dashboard", "--replicas", "1")
	c.Kubectl("-n", "kube-system", "expose", "deployment", "xebec-dashboard", "--port", "80", "--target-port", "http")
	c.Kubectl("-n", "kube-system", "create", "ingress", "xebec-dashboard", "--rule", "dashboard.test/*=xebec-dashboard:80,tls")
	c.Kubectl("-n", "kube-system", "wait", "ingress/xebec-dashboard", "--for", "jsonpath={.status.loadBalancer.ingress}", "--timeout", uptest.Limit.String())

	leader := c.Leader()
	playwright(c, "tests",
		"XEBEC_IMAGE="+release.Image(),
		"XEBEC_INGRESS="+c.Kubectl("-n", "kube-system", "get", "ingress", "xebec-dashboard", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}"),
		"XEBEC_MASTER="+leader,
		"XEBEC_MASTER_PID="+fmt.Sprint(c.Machine(leader).PID),
		"XEBEC_DASHBOARD_KUBECONFIG="+mastersKubeconfig(c, leader))
}

// mastersKubeconfig writes a kubeconfig that names the masters themselves instead of their load
// balancer, as that of a cluster on real hosts does. Its current context is the master first.
func mastersKubeconfig(c *uptest.Cluster, first string) string {
	config, err := clientcmd.LoadFromFile(c.Kubeconfig)
	if err != nil {
		c.Fatal(err)
	}
	masters, err := clusterapi.Masters(c.Context(), c.API)
	if err != nil {
		c.Fatal(err)
	}
	current := config.Contexts[config.CurrentContext]
	balancer := config.Clusters[current.Cluster]
	clear(config.Clusters)
	for _, m := range masters {
		config.Clusters[m.Name] = balancer.DeepCopy()
		config.Clusters[m.Name].Server = "https://" + m.Address
	}
	current.Cluster = first
	config.Contexts, config.CurrentContext = map[string]*api.Context{"demo": current}, "demo"
	path := filepath.Join(c.TempDir(), "masters.conf")
	if err := clientcmd.WriteToFile(*config, path); err != nil {
		c.Fatal(err)
	}
	return path
}

// playwright runs a project of e2e/playwright.config.ts.
func playwright(c *uptest.Cluster, project string, env ...string) {
	c.Helper()
	run := exec.CommandContext(c.Context(), "node_modules/.bin/playwright", "test", "--config", "e2e", "--project", project, "--grep", *only, "--output", c.TempDir())
	run.Dir, run.Stdout, run.Stderr = "../../addons/dashboard/web", os.Stdout, os.Stderr
	run.Env = append(append(os.Environ(), "XEBEC_PROGRAM="+c.Xebec, "KUBECONFIG="+c.Kubeconfig), env...)
	run.Cancel, run.WaitDelay = func() error { return run.Process.Signal(syscall.SIGINT) }, time.Minute
	if err := run.Run(); err != nil {
		c.Fatalf("playwright: %v", err)
	}
}

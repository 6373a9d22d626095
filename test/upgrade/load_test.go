// Package upgrade tests `xebec upgrade` on real clusters under load, starting from earlier commits.
// `make test-upgrade` runs it.
package upgrade

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/program"
)

var long = flag.Bool("upgrade.long", false, "run the upgrades of real clusters, which build earlier commits and take minutes each")

// patient is for upgrades that must succeed on a busy machine. Those that must fail have the default.
const patient = "--timeout=3m"

// cluster is a running cluster with a workstation.
type cluster struct {
	*testing.T
	xebec, kubeconfig string
	masters, nodes    []string                // addresses
	askIngress        func(node string) error // part of the load, if set
}

func newCluster(t *testing.T) *cluster {
	if !*long {
		t.Skip("run `make test-upgrade`")
	}
	namespacetest.Need(t)
	t.Setenv("NO_PROXY", "*")
	return &cluster{T: t, xebec: program.Xebec(t), kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) try(args ...string) (string, error) {
	out, err := exec.Command(c.xebec, args...).CombinedOutput()
	if args[0] != "kubectl" {
		c.Logf("$ xebec %s\n%s", strings.Join(args, " "), out)
	} else if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

func (c *cluster) run(args ...string) string {
	c.Helper()
	out, err := c.try(args...)
	c.must(err)
	return out
}

func (c *cluster) fails(want string, args ...string) string {
	c.Helper()
	out, err := c.try(args...)
	if err == nil || !strings.Contains(out, want) {
		c.Fatalf("want a failure with %q, got %v", want, err)
	}
	return out
}

func (c *cluster) kubectl(args ...string) string {
	c.Helper()
	return c.run(append([]string{"kubectl", "--kubeconfig", c.kubeconfig, "--cache-dir", filepath.Dir(c.kubeconfig)}, args...)...)
}

func (c *cluster) eventually(what string, check func(context.Context) error) {
	c.Helper()
	if err := wait.Until(c.Context(), 4*time.Minute, check); err != nil {
		c.Fatalf("%s: %v", what, err)
	}
}

// build builds a package of this checkout.
func (c *cluster) build(pkg, ldflags string) string {
	c.Helper()
	return buildtest.Program(c, ".", "xebec", "-ldflags=-s -w "+ldflags, pkg)
}

func (c *cluster) buildID(program string) string {
	c.Helper()
	id, err := release.ShortID(program)
	c.must(err)
	return id
}

// undoesBroken upgrades to a program that exits at once, and to one that never becomes healthy.
// working is a path at which the hosts find a working program.
func (c *cluster) undoesBroken(working string, target ...string) {
	c.Helper()
	for _, fault := range []string{"exit", "hang"} {
		broken := c.build("./testdata/broken", "-X main.working="+working+" -X main.fault="+fault)
		out := c.fails("The upgrade was undone", slices.Concat([]string{"upgrade", "--yes", "--binary", broken}, target)...)
		match := regexp.MustCompile(`returned to \S+ +([\d.]+) s`).FindStringSubmatch(out)
		if match == nil || !strings.Contains(out, "broken on purpose") {
			c.Fatal("the output lacks the host that returned, or the broken program's log")
		}
		if seconds, _ := strconv.ParseFloat(match[1], 64); seconds > 60 {
			c.Errorf("the fault %q was undone after %.0f s, want at most 60", fault, seconds)
		}
	}
}

// runs checks that `xebec status` shows a build for so many masters and nodes, and that DNS has it.
func (c *cluster) runs(build string, services int) {
	c.Helper()
	if got := strings.Count(c.run("status", "--kubeconfig", c.kubeconfig), "+"+build); got != services {
		c.Errorf("the status shows the build %s %d times, want %d", build, got, services)
	}
	if got := c.dnsBuilds(); !slices.Equal(got, []string{build}) {
		c.Errorf("the DNS pods have the builds %q, want %s", got, build)
	}
}

func (c *cluster) dnsBuilds() []string {
	c.Helper()
	var builds []string
	const format = `jsonpath={range .items[*]}{.metadata.deletionTimestamp}:{.metadata.annotations.xebec\.io/build}{"\n"}{end}`
	for line := range strings.Lines(c.kubectl("get", "pods", "-n", "kube-system", "-l", "k8s-app=kube-dns", "-o", format)) {
		if build, running := strings.CutPrefix(strings.TrimSpace(line), ":"); running {
			builds = append(builds, build)
		}
	}
	return slices.Compact(builds)
}

func (c *cluster) containers() string {
	c.Helper()
	const format = `jsonpath={range .items[*]}{.metadata.uid} {.status.containerStatuses[0]['containerID','restartCount','ready']}{"\n"}{end}`
	return c.kubectl("get", "pods", "-l", "app=web", "-o", format)
}

// startLoad starts an application, requests to its Service through every node, and writes through
// every master. The function that it returns ends the load and checks that it came to no harm.
func (c *cluster) startLoad() (check func()) {
	c.Helper()
	// The nodes have the image of the version that they run, as DNS does.
	image := c.kubectl("get", "pods", "-n", "kube-system", "-l", "k8s-app=kube-dns", "-o", "jsonpath={.items[0].spec.containers[0].image}")
	c.kubectl("apply", "-f", uptest.WithImage(c, "testdata/web.yaml", image))
	c.kubectl("rollout", "status", "deployment/web", "--timeout=4m")
	for _, node := range c.nodes {
		c.eventually("the Service responds", func(context.Context) error { return request(node) })
	}
	before := c.containers()

	var (
		wg               sync.WaitGroup
		mu               sync.Mutex
		written          []string
		requests, failed int
	)
	ctx, cancel := context.WithCancel(c.Context())
	c.Cleanup(func() { cancel(); wg.Wait() })
	for _, node := range c.nodes {
		wg.Go(func() {
			for wait.For(ctx, 25*time.Millisecond) {
				err := request(node)
				if err == nil && c.askIngress != nil {
					err = c.askIngress(node)
				}
				mu.Lock()
				if requests++; err != nil {
					if failed++; failed <= 10 {
						c.Errorf("%s: a request through %s failed: %v", time.Now().Format(time.TimeOnly), node, err)
					}
				}
				mu.Unlock()
			}
		})
	}
	var k *kubernetes.Clientset
	for i, master := range c.masters {
		config, err := clientcmd.BuildConfigFromFlags("https://"+master+":6443", c.kubeconfig)
		c.must(err)
		config.QPS, config.Timeout = -1, 30*time.Second
		k = kubernetes.NewForConfigOrDie(config)
		configMaps := k.CoreV1().ConfigMaps("default")
		wg.Go(func() {
			for n := 0; wait.For(ctx, 100*time.Millisecond); n++ {
				name := fmt.Sprintf("load-%d-%d", i, n)
				// A master that is restarting refuses, and a real client would turn to another.
				if _, err := configMaps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{}); err == nil {
					mu.Lock()
					written = append(written, name)
					mu.Unlock()
				}
			}
		})
	}
	return func() {
		c.Helper()
		cancel()
		wg.Wait()
		list, err := k.CoreV1().ConfigMaps("default").List(c.Context(), metav1.ListOptions{})
		c.must(err)
		stored := map[string]bool{}
		for _, item := range list.Items {
			stored[item.Name] = true
		}
		lost := slices.DeleteFunc(slices.Clone(written), func(name string) bool { return stored[name] })
		c.Logf("%d acknowledged writes, %d lost; %d Service requests, %d failed", len(written), len(lost), requests, failed)
		if len(lost) > 0 || len(written) == 0 {
			c.Errorf("lost writes: %v", lost)
		}
		if diff := cmp.Diff(before, c.containers()); diff != "" {
			c.Errorf("the application's containers (-before +after):\n%s", diff)
		}
	}
}

// Each request has a new connection, so that it passes through the node's current rules.
var client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func request(node string) error {
	response, err := client.Get("http://" + node + ":30090")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.HasPrefix(string(body), "Ahoy") {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

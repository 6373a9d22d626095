package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/xebec-io/xebec/internal/bundle"
	"github.com/xebec-io/xebec/internal/machine"
	"github.com/xebec-io/xebec/internal/namespacetest"
	"github.com/xebec-io/xebec/test/program"
)

// The released program starts a cluster, which then loses power. The current program brings it
// back with its objects, its encrypted Secret, its application and the credentials it gave out.
func TestClusterDirectory(t *testing.T) {
	namespacetest.Need(t)
	current, released := program.Xebec(t), releasedProgram(t)
	c := newCluster(t, current)

	c.up(t, released) // its clusters are always isolated
	c.kubectl(t, "apply", "-f", "testdata/objects.yaml")
	c.kubectl(t, "wait", "--for", "condition=Established", "crd/boats.compat.test", "--timeout", limit.String())
	c.kubectl(t, "apply", "-f", "testdata/boat.yaml")
	c.waitForApplication(t)
	token := c.kubectl(t, "create", "token", "web")
	want := c.objects(t)
	metrics := plainMetrics(t, c.kubectl(t, "get", "--raw", "/metrics"))
	c.powerOff(t)
	// Without encryption this test would say nothing about the keys.
	if err := exec.Command("grep", "-rqF", "k8s:enc:", filepath.Join(c.dir, "master-1", "data")).Run(); err != nil {
		t.Fatalf("the released master has stored nothing encrypted: %v", err)
	}

	c.up(t, current, "--isolated")
	if diff := cmp.Diff(want, c.objects(t)); diff != "" {
		t.Errorf("objects (-released +current):\n%s", diff)
	}
	c.waitForApplication(t)
	c.kubectl(t, "config", "set-credentials", "web", "--token", strings.TrimSpace(token))
	if who := c.kubectl(t, "--user", "web", "auth", "whoami"); !strings.Contains(who, "system:serviceaccount:default:web") {
		t.Errorf("the released token identifies:\n%s", who)
	}
	checkMetrics(t, "master", metrics, c.kubectl(t, "get", "--raw", "/metrics"))
}

// cluster is the directory of `xebec up` with one master and one node.
type cluster struct {
	xebec      string // the current program
	dir        string
	network    string // the first three bytes of its addresses
	kubeconfig string // as the released program wrote it
}

func newCluster(t *testing.T, xebec string) *cluster {
	t.Helper()
	// The released program has no runtime next to it, and uses the checkout's.
	runtime, err := filepath.Abs(filepath.Join(checkout, "dist", "runtime"))
	if err == nil {
		_, err = bundle.Find(runtime, "")
	}
	if err != nil {
		t.Fatalf("%v: run `make build`", err)
	}
	t.Setenv("XEBEC_RUNTIME_DIR", runtime)
	t.Setenv("NO_PROXY", "*")
	// The paths of sockets are limited in length, which rules out t.TempDir.
	top, err := os.MkdirTemp("", "xebec")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{xebec: xebec, dir: filepath.Join(top, "c"), network: fmt.Sprint("10.217.", byte(os.Getpid())), kubeconfig: filepath.Join(top, "kubeconfig")}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(c.dir, "*", machine.LogFile))
			out, _ := exec.Command("tail", append([]string{"-n", "30"}, logs...)...).CombinedOutput()
			t.Logf("%s", out)
		}
		run(t, xebec, "down", "--dir", c.dir)
		if exists(c.dir) {
			t.Errorf("down has left %s behind", c.dir)
		}
		if err := os.RemoveAll(top); err != nil {
			t.Error(err)
		}
	})
	return c
}

// up starts the cluster. Only the first call writes c.kubeconfig.
func (c *cluster) up(t *testing.T, xebec string, flags ...string) {
	t.Helper()
	run(t, xebec, append([]string{"up", "--name", fmt.Sprint("xc", os.Getpid()), "--dir", c.dir, "--subnet", c.network + ".0/24",
		"--masters", "1", "--nodes", "1", "--example=false", "--kubeconfig", ""}, flags...)...)
	if !exists(c.kubeconfig) {
		run(t, "cp", filepath.Join(c.dir, "admin.conf"), c.kubeconfig)
	}
}

func (c *cluster) powerOff(t *testing.T) {
	t.Helper()
	for _, name := range []string{"node-1", "master-1", "balancer"} {
		m, alive, err := machine.Find(filepath.Join(c.dir, name))
		if err != nil || !alive {
			t.Fatalf("find %s: running %v, %v", name, alive, err)
		}
		if err := m.Kill(); err != nil {
			t.Fatal(err)
		}
	}
}

func (c *cluster) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, c.xebec, append([]string{"kubectl", "--kubeconfig", c.kubeconfig, "--cache-dir", filepath.Join(filepath.Dir(c.dir), "cache")}, args...)...)
}

// objects returns the parts of the test's objects that no controller changes.
func (c *cluster) objects(t *testing.T) []string {
	t.Helper()
	const fields = `{.kind} {.metadata.name} {.metadata.uid} {.metadata.generation} {.spec} {.data} {.binaryData}`
	out := c.kubectl(t, "get", "secrets,configmaps,serviceaccounts,services,deployments,boats", "-l", "kept", "-o", `jsonpath={range .items[*]}`+fields+`{"\n"}{end}`)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 6 {
		t.Fatalf("want 6 objects, got:\n%s", out)
	}
	return lines
}

// waitForApplication waits until the Service responds with the value of the Secret.
func (c *cluster) waitForApplication(t *testing.T) {
	t.Helper()
	eventually(t, "the application answers", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		answer, err := httpGet(ctx, "http://"+c.network+".101:30091")
		if err == nil && !strings.HasPrefix(answer, "Encrypted ") {
			err = fmt.Errorf("it says %q", answer)
		}
		return err
	})
}

package compat

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/internal/releasetest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

// The released program starts a cluster, which then loses power. The current program brings it
// back with its objects, its encrypted Secret, its application and the credentials it gave out.
func TestClusterDirectory(t *testing.T) { releasetest.Each(t, releases(t), testClusterDirectory) }

func testClusterDirectory(t *testing.T, commit string) {
	c := &cluster{uptest.New(t).StartRelease(commit, "--masters=1", "--nodes=1")}
	c.Kubectl("apply", "-f", "testdata/objects.yaml")
	c.Kubectl("wait", "--for", "condition=Established", "crd/boats.compat.test", "--timeout", limit.String())
	c.Kubectl("apply", "-f", "testdata/boat.yaml")
	c.waitForApplication(t)
	token := c.Kubectl("create", "token", "web")
	want := c.objects(t)
	metrics := plainMetrics(t, c.Kubectl("get", "--raw", "/metrics"))
	for _, name := range []string{"node-1", "master-1", "balancer"} {
		c.PowerOff(name)
	}
	// Without encryption this test would say nothing about the keys.
	if err := exec.Command("grep", "-rqF", "k8s:enc:", filepath.Join(c.Dir, "master-1", "data")).Run(); err != nil {
		t.Fatalf("the released master has stored nothing encrypted: %v", err)
	}

	run(t, "cp", c.Kubeconfig, c.Kubeconfig+".released")
	c.Up()
	c.Kubeconfig += ".released"
	if diff := cmp.Diff(want, c.objects(t)); diff != "" {
		t.Errorf("objects (-released +current):\n%s", diff)
	}
	c.waitForApplication(t)
	c.Kubectl("config", "set-credentials", "web", "--token", strings.TrimSpace(token))
	if who := c.Kubectl("--user", "web", "auth", "whoami"); !strings.Contains(who, "system:serviceaccount:default:web") {
		t.Errorf("the released token identifies:\n%s", who)
	}
	checkMetrics(t, "master", metrics, c.Kubectl("get", "--raw", "/metrics"))
}

type cluster struct{ *uptest.Cluster }

// objects returns the parts of the test's objects that no controller changes.
func (c *cluster) objects(t *testing.T) []string {
	t.Helper()
	const fields = `{.kind} {.metadata.name} {.metadata.uid} {.metadata.generation} {.spec} {.data} {.binaryData}`
	out := c.Kubectl("get", "secrets,configmaps,serviceaccounts,services,deployments,boats", "-l", "kept", "-o", `jsonpath={range .items[*]}`+fields+`{"\n"}{end}`)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 6 {
		t.Fatalf("want 6 objects, got:\n%s", out)
	}
	return lines
}

// waitForApplication waits until the Service responds with the value of the Secret.
func (c *cluster) waitForApplication(t *testing.T) {
	t.Helper()
	waittest.Until(t, "the application answers", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		answer, err := httpGet(ctx, "http://"+c.Subnet.Host(101).String()+":30091")
		if err == nil && !strings.HasPrefix(answer, "Encrypted ") {
			err = fmt.Errorf("it says %q", answer)
		}
		return err
	})
}

// Package mcs runs the conformance suite of the Multi-Cluster Services API, and failures that it does
// not cover, on a federation of two clusters of `xebec up`.
package mcs

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/test/internal/uptest"
)

// image has a shell and the tools of both of the suite's images.
const image = "xebec.test/mcs/tools:local"

type cluster struct{ *uptest.Cluster }

// federate starts the hub east and the member west, which has two nodes. Clusters that reach each
// other cannot be isolated, so the process must be in a network namespace without a route out.
func federate(t *testing.T) (east, west cluster) {
	links, err := net.Interfaces()
	if err != nil || len(links) != 1 {
		t.Skip("run `make upstream-mcs`")
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	programs := []string{"/bin/sh"}
	for _, name := range strings.Fields("socat nc nslookup grep tr awk tail sleep") {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatalf("%v: install socat, netcat-openbsd and bind9-dnsutils", err)
		}
		programs = append(programs, path)
	}
	flags := func(more ...string) []string {
		return append(more, "--isolated=false", "--masters=1", "--disable=volumes,snapshots,resource-metrics,metrics,logs,ingress,gateway-api,dashboard")
	}
	east = cluster{uptest.Start(t, flags("--nodes=1")...)}
	west = cluster{uptest.Start(t, flags("--nodes=2", "--cluster-cidr=10.245.0.0/16", "--service-cluster-ip-range=10.97.0.0/16")...)}
	t.Cleanup(func() {
		if t.Failed() {
			east.showPods()
			west.showPods()
		}
	})
	east.xebec("federation", "init", "--name", "east")
	line := strings.Fields(east.xebec("federation", "token", "west"))
	west.xebec("federation", "join", line[len(line)-1])
	for _, c := range []cluster{east, west} {
		c.ImportImage(image, programs, nil)
		c.shows("reachable", "-n", "xebec-mcs", "get", "lease", "node-1", "-o", "yaml")
	}
	return east, west
}

func (c cluster) xebec(args ...string) string {
	c.Helper()
	return c.Run(append(args, "--kubeconfig", c.Kubeconfig)...)
}

func (c cluster) tryKubectl(args ...string) (string, error) {
	out, err := exec.Command(c.Xebec, append([]string{"kubectl", "--kubeconfig", c.Kubeconfig}, args...)...).CombinedOutput()
	return string(out), err
}

func (c cluster) apply(manifest string) {
	c.Helper()
	file := c.TempDir() + "/manifest.yaml"
	if err := os.WriteFile(file, []byte(manifest), 0o644); err != nil {
		c.Fatal(err)
	}
	c.Kubectl("apply", "-f", file)
}

// shows waits until kubectl prints a text.
func (c cluster) shows(want string, args ...string) {
	c.Helper()
	c.Eventually(strings.Join(args, " "), func() error {
		if out, err := c.tryKubectl(args...); !strings.Contains(out, want) {
			return fmt.Errorf("no %q in %q (%v)", want, out, err)
		}
		return nil
	})
}

func (c cluster) showPods() {
	for _, namespace := range []string{"xebec-federation", "xebec-mcs"} {
		pods, _ := c.tryKubectl("--request-timeout=5s", "-n", namespace, "get", "pods", "-o", "name")
		for pod := range strings.FieldsSeq(pods) {
			if strings.HasPrefix(pod, "pod/") {
				log, _ := c.tryKubectl("--request-timeout=5s", "-n", namespace, "logs", "--tail=25", pod)
				c.Logf("%s %s:\n%s", c.Name, pod, log)
			}
		}
	}
}

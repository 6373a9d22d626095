package up

import (
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var imageFlag = flag.String("up.image", "", "`file` with the container image of make dist")

// The image runs a cluster under containerd, as a pod of another cluster.
func TestContainerImage(t *testing.T) {
	if *imageFlag == "" {
		t.Skip("run `make test-image`")
	}
	c := &cluster{uptest.Start(t, "--masters", "1", "--nodes", "1")}
	c.Run("image", "import", "--kubeconfig", c.Kubeconfig, *imageFlag)
	c.Apply(uptest.WithImage(t, "testdata/host.yaml", "xebec.io/host:"+release.Version))
	prints := func(want string, args ...string) {
		t.Helper()
		c.Eventually(strings.Join(args, " "), func() error {
			out, err := exec.Command(c.Xebec, append([]string{"kubectl", "--kubeconfig", c.Kubeconfig}, args...)...).CombinedOutput()
			if err != nil || !strings.Contains(string(out), want) {
				return fmt.Errorf("%v; want %q in:\n%s", err, want, out)
			}
			return nil
		})
	}
	prints("run it with --privileged", "logs", "unprivileged", "-c", "host")
	prints("--cluster-cidr", "logs", "unprivileged", "-c", "help")
	prints("xebec join", "logs", "host")
	prints("read the archive", "exec", "host", "--", "sh", "-c", "echo no archive | xebec image import - || true")
	address := c.Kubectl("get", "pod", "host", "-o", "jsonpath={.status.podIP}")

	// The node of the outer cluster sends the tutorial's requests.
	shell := manualtest.Shell{
		Env: []string{"XEBEC=" + c.Xebec, "KUBECONFIG=" + c.Kubeconfig},
		Prelude: fmt.Sprintf(`xebec() { "$XEBEC" kubectl --kubeconfig "$KUBECONFIG" exec -i host -- xebec "$@"; }
			curl() { nsenter --net=/proc/%d/ns/net curl "$@"; }`, c.Machine("node-1").PID),
	}
	if _, err := shell.Run(t.Context(), manualtest.TutorialOnHost(t, address)...); err != nil {
		t.Fatal(err)
	}
	// A pod's cgroup must be inside the container's, as the outer node sees it.
	cgroups, err := exec.Command("sh", "-c", `cat /proc/$(pgrep -f 'store --data-dir=/data/d[b]')/cgroup`).Output()
	if uid := c.Kubectl("get", "pod", "host", "-o", "jsonpath={.metadata.uid}"); err != nil || !strings.Contains(string(cgroups), uid) {
		t.Errorf("the database is not in the cgroup of pod %s (%v):\n%s", uid, err, cgroups)
	}

	c.Kubectl("exec", "host", "--", "kill", "1")
	prints("exit code 0", "get", "pod", "host", "-o", "jsonpath=exit code {.status.containerStatuses[0].lastState.terminated.exitCode}")
	prints("starts with its saved settings", "logs", "host")
	c.Eventually("the database has its value", func() error {
		_, err := shell.Run(t.Context(), manualtest.Step{
			Commands: `curl -sS -m 5 --noproxy '*' -H 'Host: db.test' -d '{"key": "c2hpcA=="}' ` + address + "/v3/kv/range", Output: "...eGViZWM=...",
		})
		return err
	})
	prints("/var/lib/xebec/bin/xebec", "exec", "host", "--", "grep", "program", "/var/lib/xebec/host.json")
	prints("", "exec", "host", "--", "xebec", "status", "--check")
}

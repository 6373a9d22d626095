package up

import (
	"flag"
	"os/exec"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var profileFlag = flag.String("up.profile", "default", "--profile of TestTutorial")

func TestTutorial(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("needs curl")
	}
	c := &cluster{uptest.Start(t, "--example", "--profile", *profileFlag)}
	shell := manualtest.Shell{
		Env: []string{"XEBEC=" + c.Xebec, "KUBECONFIG=" + c.Kubeconfig},
		// Without the flag, a real cluster of this machine would come first.
		Prelude: `xebec() { verb=$1; shift; "$XEBEC" $verb --kubeconfig "$KUBECONFIG" "$@"; }`,
	}
	// uptest starts and deletes the cluster, which needs a name and a subnet of its own.
	steps := manualtest.Steps(t, "docs/tutorial.md", "make up\n", "", "make down\n", "", "10.213.0.101", c.firstNode().String())
	if _, err := shell.Run(t.Context(), steps...); err != nil {
		t.Error(err)
	}
}

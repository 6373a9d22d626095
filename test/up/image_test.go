package up

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

// An import from a workstation goes through the API server. With node-2 down, it serves node-1 and
// names node-2.
func (c *cluster) testImportWithNodeDown(t *testing.T) {
	var archive bytes.Buffer
	if err := ociimage.Write(&archive, ociimage.Image{Names: []string{"piped:1"}, Program: "../../dist/runtime/runc", Path: "/runc"}); err != nil {
		t.Fatal(err)
	}
	for input, want := range map[string]string{
		archive.String():                     "node-1: docker.io/library/piped:1\n",
		archive.String()[:archive.Len()/2]:   "node-1: read the archive",
		strings.Repeat("no archive ", 1<<20): "node-1: read the archive",
	} {
		command := exec.Command(c.Xebec, "image", "import", "--kubeconfig", c.Kubeconfig, "-")
		command.Stdin = strings.NewReader(input)
		out, err := command.CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) || !strings.Contains(string(out), "node-2: ") {
			t.Errorf("import of %d bytes: %v; want a failure of node-2, and %q:\n%s", len(input), err, want, out)
		}
	}
}

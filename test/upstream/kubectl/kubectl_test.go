//go:build kubectl

package kubectl

import (
	"bytes"
	_ "embed"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/test/internal/suitetest"
	"github.com/xebec-io/xebec/test/program"
)

var (
	source = flag.String("kubernetes", "", "directory of the module k8s.io/kubernetes")
	peers  = flag.String("peers", "", "directory with kubectl, kubectl-convert, kube-apiserver and kube-controller-manager")
	logs   = flag.String("logs", "", "directory for the output of each run")
	focus  = flag.String("focus", "", "regular expression for the test functions to run; some depend on earlier ones")
)

//go:embed run.sh
var script string

// TestKubectl fails for each test function that passes against Kubernetes but not against Xebec.
func TestKubectl(t *testing.T) {
	if file := bootstrap.AdminConfig(bootstrap.Defaults().Dir); exists(file) {
		t.Fatalf("`xebec kubectl` would use %s instead of the tests' kubeconfig: take that cluster down first", file)
	}
	var reference map[string]bool // is run on the first failure
	for _, client := range []string{"stock", "xebec"} {
		t.Run(client, func(t *testing.T) {
			passed := run(t, "xebec", client)
			for _, name := range slices.Sorted(maps.Keys(passed)) {
				if !passed[name] && reference == nil {
					reference = run(t, "kubernetes", "stock")
				}
				t.Run(name, func(t *testing.T) {
					switch {
					case passed[name]:
					case reference[name]:
						t.Errorf("it fails, and passes against Kubernetes; see %s", *logs)
					default:
						t.Skip(suitetest.KnownFailure + "it also fails against Kubernetes")
					}
				})
			}
		})
	}
}

var result = regexp.MustCompile(`(?m)^=== (run_\w+) (\d+)$`)

// run runs the suite once and reports for each test function whether it passed.
func run(t *testing.T, server, client string) map[string]bool {
	t.Helper()
	root := t.TempDir()
	copyTests(t, root)
	installPrograms(t, filepath.Join(root, "_output", "bin"), client)
	local, err := bootstrap.NewLocal(t.Context(), t.TempDir())
	check(t, err)
	check(t, os.MkdirAll(*logs, 0o755))
	log, err := os.Create(filepath.Join(*logs, server+"-server-"+client+"-kubectl.txt"))
	check(t, err)
	defer log.Close()

	// The tests use fixed ports and delete whatever they find, so they get a network with nothing but
	// their own loopback.
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script, "run.sh", server)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TERM=xterm", "HOME=" + t.TempDir(), "TMPDIR=" + t.TempDir(), "CERTS=" + local.CertDir, "FOCUS=" + *focus}
	cmd.Dir, cmd.Stdout, cmd.Stderr = root, log, log
	if err := cmd.Run(); err != nil {
		servers, _ := os.ReadFile(filepath.Join(root, "servers.log"))
		t.Fatalf("the suite ended early, see %s: %v\nthe servers' last output:\n%s", log.Name(), err, servers[max(len(servers)-4<<10, 0):])
	}
	output, err := os.ReadFile(log.Name())
	check(t, err)
	passed := map[string]bool{}
	for _, match := range result.FindAllStringSubmatch(string(output), -1) {
		passed[match[1]] = match[2] == "0"
	}
	if len(passed) == 0 {
		t.Fatalf("no test function matches %q", *focus)
	}
	return passed
}

// copyTests copies the tests and their data, which they modify, out of the module cache.
func copyTests(t *testing.T, root string) {
	t.Helper()
	for _, dir := range []string{"hack/lib", "hack/testdata", "test/cmd", "test/fixtures", "test/e2e/testing-manifests", "third_party/forked/shell2junit"} {
		check(t, os.CopyFS(filepath.Join(root, dir), os.DirFS(filepath.Join(*source, dir))))
	}
	check(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil || !bytes.HasPrefix(text, []byte("#!")) {
			return err
		}
		// One test downloads a manifest that the copy has as well.
		text = bytes.ReplaceAll(text, []byte("https://raw.githubusercontent.com/kubernetes/kubernetes/master/"), nil)
		if err := os.WriteFile(path, text, 0); err != nil {
			return err
		}
		return os.Chmod(path, 0o755) // a module has no file modes
	}))
}

// installPrograms fills the directory in which upstream's scripts expect what they have built.
func installPrograms(t *testing.T, bin, client string) {
	t.Helper()
	check(t, os.MkdirAll(bin, 0o755))
	xebec := program.Xebec(t)
	check(t, os.Symlink(xebec, filepath.Join(bin, "xebec")))
	for _, name := range []string{"kubectl", "kubectl-convert", "kube-apiserver", "kube-controller-manager"} {
		if name == "kubectl" && client == "xebec" {
			wrapper := fmt.Sprintf("#!/bin/sh\nexec '%s' kubectl \"$@\"\n", strings.ReplaceAll(xebec, "'", `'\''`))
			check(t, os.WriteFile(filepath.Join(bin, name), []byte(wrapper), 0o755))
		} else {
			check(t, os.Symlink(filepath.Join(*peers, name), filepath.Join(bin, name)))
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

//go:build conformance

package conformance

import (
	"os/exec"
	"path/filepath"
	"testing"
)

const storageFailuresFile = "testdata/storage/failures.txt"

// storageSkips leaves out the tests that need SSH to the nodes, a cloud, Windows, SELinux, the image
// of an NFS server or a volume populator, or a feature that is off by default.
const storageSkips = `\[Disruptive\]|\[Provider:|\[Feature:(Windows|SELinux|OffByDefault)|PersistentVolumes NFS|with any volume data source`

// TestStorage runs Kubernetes' External Storage tests for each local class, and its tests of
// persistent volumes. It fails if a result differs from storageFailuresFile.
func TestStorage(t *testing.T) {
	for _, suite := range []struct{ name, tests, driver string }{
		{"local", `^External Storage`, "local.yaml"},
		{"local-fixed", `^External Storage`, "local-fixed.yaml"},
		{"volumes", `^\[sig-storage\] (PersistentVolumes|PV Protection|PVC Protection|Retroactive StorageClass)`, ""},
	} {
		t.Run(suite.name, func(t *testing.T) {
			var flags []string
			if suite.driver != "" {
				path, err := filepath.Abs(filepath.Join("testdata", "storage", suite.driver))
				if err != nil {
					t.Fatal(err)
				}
				flags = append(flags, "--storage.testdriver="+path)
			}
			c := startReal(t, "--masters=1")
			// The tests wait for a volume to go with its claim, also in their copies of the classes.
			if out, err := exec.Command(c.program, "kubectl", "--kubeconfig", c.admin,
				"annotate", "storageclasses", "--all", "--overwrite", "xebec.io/keep-deleted-volumes=0").CombinedOutput(); err != nil {
				t.Fatalf("annotate the classes: %v\n%s", err, out)
			}
			c.runSuite(suite.tests, storageSkips, storageFailuresFile, flags...)
		})
	}
}

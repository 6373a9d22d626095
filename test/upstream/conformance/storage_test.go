//go:build conformance

package conformance

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

const storageFailuresFile = "testdata/storage/failures.txt"

// storageSkips leaves out the tests that need SSH to the nodes, a cloud, Windows, SELinux, the image
// of an NFS server or a volume populator, or a feature that is off by default.
const storageSkips = `\[Disruptive\]|\[Provider:|\[Feature:(Windows|SELinux|OffByDefault)|PersistentVolumes NFS|with any volume data source`

// TestStorage runs Kubernetes' External Storage tests for each local class, and its tests of
// persistent volumes. It fails if a result differs from storageFailuresFile.
func TestStorage(t *testing.T) {
	pattern, err := regexp.Compile(*focus)
	if err != nil {
		t.Fatal(err)
	}
	known := readFailures(t, storageFailuresFile)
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
			var names []string
			for name := range c.e2e(selection{ginkgo: []string{"--dry-run"}, flags: flags}) {
				if regexp.MustCompile(suite.tests).MatchString(name) && !regexp.MustCompile(storageSkips).MatchString(name) && pattern.MatchString(name) {
					names = append(names, name)
				}
			}
			if len(names) == 0 {
				t.Skip("the focus matches no test")
			}
			run := exactly(names, procs)
			run.flags = flags
			specs, counts := c.e2e(run), map[string]int{}
			for _, name := range slices.Sorted(slices.Values(names)) {
				got, cause := specs[name], known[name]
				counts[got.State]++
				switch {
				case got.State == "passed" && cause != "":
					t.Logf("%s\npasses here, but %s says: %s", name, storageFailuresFile, cause)
				case got.State != "passed" && got.State != "skipped" && cause == "":
					t.Errorf("%s\n%s: %.1000s", name, got.State, got.Failure.Message)
				}
			}
			for _, state := range slices.Sorted(maps.Keys(counts)) {
				t.Logf("%s: %d", state, counts[state])
			}
		})
	}
}

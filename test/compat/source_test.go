//go:build compat

package compat

import (
	"maps"
	"slices"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/xebec-io/xebec/test/internal/releasetest"
)

func TestSource(t *testing.T) {
	current := load(t, "../..")
	releasetest.Each(t, releasetest.All, func(t *testing.T, commit string) {
		compareSource(t, load(t, releasetest.Source(t, commit)), current)
	})
	t.Run("reference", func(t *testing.T) { checkMetricsReference(t, current) })
}

func compareSource(t *testing.T, released, current []*packages.Package) {
	t.Run("Go API", func(t *testing.T) {
		for _, change := range incompatibleChanges(released, current) {
			t.Error(change)
		}
	})

	t.Run("metrics", func(t *testing.T) {
		before, unresolved := metricNames(released)
		if len(before) == 0 || len(unresolved) > 0 {
			t.Fatalf("found %d metrics in the release, and could not read the names at %v", len(before), unresolved)
		}
		after, unresolved := metricNames(current)
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if after[name] == nil {
				t.Errorf("the released metric %s is no longer defined", name)
			}
		}
		if t.Failed() && len(unresolved) > 0 {
			t.Logf("could not read the names at %v: make them constants", unresolved)
		}
		t.Logf("%d released metrics, %d now", len(before), len(after))
	})
}

// load parses and type-checks all packages of the module in dir.
func load(t *testing.T, dir string) []*packages.Package {
	t.Helper()
	all, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax, Dir: dir, Context: t.Context()}, "./...")
	if err != nil {
		t.Fatalf("load the packages in %s: %v", dir, err)
	}
	if packages.PrintErrors(all) > 0 || len(all) == 0 {
		t.Fatalf("the packages in %s do not compile", dir)
	}
	return all
}

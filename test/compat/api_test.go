//go:build compat

package compat

import (
	"fmt"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// incompatibleChanges lists the changes that can break a program which imports the module.
func incompatibleChanges(released, current []*packages.Package) []string {
	var changes []string
	for _, before := range released {
		if !importable(before) {
			continue
		}
		i := slices.IndexFunc(current, func(p *packages.Package) bool { return p.PkgPath == before.PkgPath && importable(p) })
		if i < 0 {
			changes = append(changes, before.PkgPath+": package removed")
			continue
		}
		adoptInternalTypes(released, before.Types)
		adoptInternalTypes(current, current[i].Types)
		for _, change := range apidiff.Changes(before.Types, current[i].Types).Changes {
			if !change.Compatible {
				changes = append(changes, before.PkgPath+": "+change.Message)
			}
		}
	}
	return changes
}

func importable(p *packages.Package) bool {
	return p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal")
}

// adoptInternalTypes makes the types of internal packages look as if the public package declared them.
// apidiff compares the types of other packages by path alone. But a program cannot name an internal
// path, and can use the fields and methods of any type that the API exposes.
func adoptInternalTypes(all []*packages.Package, public *types.Package) {
	internal := map[types.Type]*types.TypeName{}
	var aliases []*types.TypeName
	for _, p := range all {
		for _, name := range p.Types.Scope().Names() {
			switch declared, ok := p.Types.Scope().Lookup(name).(*types.TypeName); {
			case ok && declared.IsAlias() && declared.Exported() && importable(p):
				aliases = append(aliases, declared)
			case ok && !declared.IsAlias() && !importable(p):
				internal[declared.Type()] = declared
			}
		}
	}
	for t, declared := range internal {
		*declared = *types.NewTypeName(declared.Pos(), public, declared.Name(), t)
	}
	for _, alias := range aliases { // A type with a public name belongs where that name is.
		if declared := internal[types.Unalias(alias.Type())]; declared != nil {
			*declared = *types.NewTypeName(declared.Pos(), alias.Pkg(), alias.Name(), declared.Type())
		}
	}
}

func TestSourceBehindAliases(t *testing.T) {
	module := func(public, internalPath, internal string) []*packages.Package {
		dir := t.TempDir()
		err := os.CopyFS(dir, fstest.MapFS{
			"go.mod":               {Data: []byte("module m")},
			"m.go":                 {Data: fmt.Appendf(nil, "package m; import %q; var V x.Exposed; %s", "m/"+internalPath, public)},
			internalPath + "/x.go": {Data: []byte("package x; " + internal)},
		})
		if err != nil {
			t.Fatal(err)
		}
		return load(t, dir)
	}
	released := module("type Config struct{ A int }", "internal/x", "type Exposed struct{ B int }")
	for internal, want := range map[string]string{
		"type Config struct{ A int }; type Exposed struct{ B int }": "[]",
		"type Config struct{}; type Exposed struct{ B int }":        "[m: Config.A: removed]",
		"type Config struct{ A int }; type Exposed struct{}":        "[m: Exposed.B: removed]",
	} {
		if got := fmt.Sprint(incompatibleChanges(released, module("type Config = x.Config", "internal/moved/x", internal))); got != want {
			t.Errorf("%s: got %s, want %s", internal, got, want)
		}
	}
}

// Package floors holds the import rules, and the mechanisms that may exist only once, as tables with
// tests.
//
// A package belongs to the floor with the longest matching prefix. Within this module it may import
// only its own floor and those in its row. Change the design (docs/develop/architecture.md) before the
// table, and never change the table just to make a build pass.
package floors

import (
	"go/build"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/xebec-io/xebec/"

// everything marks the layers that may import any package: those that wire components together and
// those that test them. No package imports these layers.
const everything = "*"

// floors lists what each layer may import, lowest first. "x/..." includes the floors below x.
var floors = map[string][]string{
	// ground
	"api":                {},
	"internal":           {"api"},
	"internal/wellknown": {},
	"internal/linux":     {"internal"},
	"internal/kube":      {"api", "internal", "internal/wellknown"},
	"internal/oci":       {"internal", "internal/linux", "internal/kube"},
	"internal/apis":      {"api", "internal", "internal/wellknown", "internal/kube", "internal/linux/sudo"},

	// store tower
	"wal":      {"api", "internal/..."},
	"snapshot": {"api", "internal/..."},
	"store":    {"api", "internal/..."},
	"raftnode": {"api", "internal/..."},
	"etcd":     {"api", "internal/...", "wal", "snapshot", "store", "raftnode"},
	"backup":   {"api", "internal/...", "snapshot"}, // knows a member as the interface backup.Source

	// cluster tower: the API server knows the store only as the interface apiserver/storage.KV
	"apiserver":   {"api", "internal/..."},
	"client":      {"api", "internal/...", "apiserver/authn"},
	"controllers": {"api", "internal/...", "client"},
	"scheduler":   {"api", "internal/...", "client"},
	"kubelet":     {"api", "internal/...", "client"},
	"proxy":       {"api", "internal/...", "client"},
	"network":     {"api", "internal/...", "client"},
	"addons":      {"api", "internal/...", "controllers/reconcile"},
	"bootstrap":   {everything},

	// volumes are backed up to the targets of the store's backups
	"addons/volumes": {"api", "internal/...", "controllers/reconcile", "backup"},

	// diagnose asks the components for their verdicts, and the dashboard shows its findings
	"diagnose":         {"api", "internal/...", "scheduler", "network", "addons/ingress", "etcd/membership"},
	"addons/dashboard": {"api", "internal/...", "addons/internal", "diagnose"},

	// beside
	"cmd":   {everything},
	"bench": {everything},
	"sim":   {everything},
	"test":  {everything},
}

// leaves are imported only by one another.
var leaves = []string{"bootstrap", "cmd", "bench", "sim", "test"}

// foreign lists the modules that the product must not import, except for their packages that are
// published as libraries. test/ and bench/ build them as peers, in separate modules.
var foreign = []string{
	"k8s.io/kubernetes",
	"k8s.io/apiserver/pkg/server",
	"k8s.io/apiserver/pkg/endpoints",
	"k8s.io/apiserver/pkg/registry",
	"k8s.io/apiserver/pkg/storage",
	"go.etcd.io/etcd/server",
}

func TestFloors(t *testing.T) {
	root := filepath.Join("..", "..")
	err := filepath.WalkDir(root, func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		name := d.Name()
		if dir != root && (strings.HasPrefix(name, ".") || name == "testdata" || name == "bin" || name == "dist" || otherModule(dir)) {
			return filepath.SkipDir
		}
		rel, err := filepath.Rel(root, dir)
		if err != nil {
			return err
		}
		p, err := build.Default.ImportDir(dir, 0)
		if err != nil {
			return nil // no Go files for this platform
		}
		check(t, filepath.ToSlash(rel), p.Imports, forTests(rel))
		check(t, filepath.ToSlash(rel), slices.Concat(p.TestImports, p.XTestImports), true)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// forTests reports whether a package is a test helper, by a name like apitest or by its place. Such a
// package may import anything, and no product code may import it.
func forTests(pkg string) bool { return strings.HasSuffix(pkg, "test") || within(pkg, "test") }

// check reports each forbidden import. Tests may import every layer, but no foreign peer.
func check(t *testing.T, pkg string, imports []string, test bool) {
	for _, imported := range imports {
		for _, f := range foreign {
			if imported == f || strings.HasPrefix(imported, f+"/") {
				t.Errorf("%s imports %s: the product is built without it", pkg, imported)
			}
		}
		rel, ours := strings.CutPrefix(imported, module)
		if !ours || test {
			continue
		}
		if forTests(rel) {
			t.Errorf("%s imports %s, which is for tests", pkg, imported)
		}
		from := floorOf(pkg)
		if from == "" {
			t.Errorf("%s has no floor: give it one in the table", pkg)
			return
		}
		if !allowed(from, rel) {
			t.Errorf("%s imports %s: its floor may import only %v", pkg, rel, floors[from])
		}
	}
}

func allowed(from, imported string) bool {
	if floorOf(imported) == from {
		return true
	}
	if slices.Contains(leaves, floorOf(imported)) {
		return slices.Contains(leaves, from)
	}
	return slices.ContainsFunc(floors[from], func(f string) bool {
		prefix, below := strings.CutSuffix(f, "/...")
		return f == everything || within(imported, prefix) && (below || floorOf(imported) == floorOf(prefix))
	})
}

// floorOf returns the longest row that names the package, or "".
func floorOf(pkg string) string {
	for p := pkg; p != "."; p = path.Dir(p) {
		if _, ok := floors[p]; ok {
			return p
		}
	}
	return ""
}

func within(pkg, floor string) bool { return pkg == floor || strings.HasPrefix(pkg, floor+"/") }

func otherModule(dir string) bool {
	found, _ := filepath.Glob(filepath.Join(dir, "go.mod"))
	return len(found) > 0
}

// The table must reject the imports that it is meant to forbid.
func TestTableRefuses(t *testing.T) {
	for _, tc := range []struct {
		from, imported string
		want           bool
	}{
		{"wal", "store", false},
		{"wal", "internal/disk", true},
		{"kubelet", "internal/linux/mount", true},
		{"internal", "internal/kube/informer", false},
		{"internal/linux", "internal/kube/informer", false},
		{"internal/linux", "internal/wait", true},
		{"store", "raftnode", false},
		{"apiserver", "etcd", false},
		{"kubelet", "apiserver/registry", false},
		{"client", "apiserver/authn", true},
		{"client", "apiserver", false},
		{"etcd", "wal", true},
		{"cmd", "etcd/rpc", true},
		{"etcd", "sim", false},
		{"test", "bench", true},
	} {
		if got := allowed(tc.from, tc.imported); got != tc.want {
			t.Errorf("%s imports %s: allowed is %v", tc.from, tc.imported, got)
		}
	}
}

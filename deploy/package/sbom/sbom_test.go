package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// built returns the results of `make build`.
func built(t *testing.T) sources {
	t.Chdir("../../..")
	if _, err := os.Stat(lgpl); err != nil {
		t.Skip("releases are built on Debian or Ubuntu")
	}
	return sources{
		programs:  []string{"bin/xebec", "dist/runtime/containerd", "dist/runtime/runc", "dist/runtime/pause"},
		dashboard: "addons/dashboard/internal/assets/bundle/licenses.txt",
		libraries: "dist/runtime/.libraries",
	}
}

// This also fails when a module without a licence is added to the product.
func TestProduct(t *testing.T) {
	from := built(t)
	generate := func() (bom, notices []byte) {
		dir := t.TempDir()
		if err := run("v1.2.3", from, dir); err != nil {
			t.Fatal(err)
		}
		bom, _ = os.ReadFile(filepath.Join(dir, "sbom.cdx.json"))
		notices, _ = os.ReadFile(filepath.Join(dir, "THIRD_PARTY_LICENSES"))
		return bom, notices
	}
	data, notices := generate()
	if data2, notices2 := generate(); !bytes.Equal(data, data2) || !bytes.Equal(notices, notices2) {
		t.Error("two runs differ")
	}
	var bom cdx.BOM
	if err := json.Unmarshal(data, &bom); err != nil {
		t.Fatal(err)
	}

	listed := map[string]int{}
	for _, c := range *bom.Components {
		listed[c.BOMRef]++
		if c.Type == cdx.ComponentTypeLibrary && !bytes.Contains(notices, []byte("\n"+c.Name+" "+c.Version+": ")) {
			t.Errorf("%s has no licence text", c.Name)
		}
	}
	var edges []string
	for _, d := range *bom.Dependencies {
		for _, ref := range *d.Dependencies {
			if listed[ref] != 1 {
				t.Errorf("%s of %s is listed %d times", ref, d.Ref, listed[ref])
			}
			name, _, _ := strings.Cut(ref, "@")
			edges = append(edges, d.Ref+" "+name)
		}
	}
	for edge, want := range map[string]bool{
		"xebec runc":                                                true,
		"xebec pkg:golang/go.etcd.io/raft/v3":                       true,
		"xebec pkg:npm/%40xterm/xterm":                              true,
		"containerd pkg:golang/github.com/containerd/containerd/v2": true,
		"runc pkg:generic/libseccomp":                               true,
		"runc pkg:generic/glibc":                                    true,
		"pause pkg:golang/stdlib":                                   true,
		"containerd pkg:generic/glibc":                              false,
		"xebec pkg:npm/typescript":                                  false,
		"xebec pkg:golang/honnef.co/go/tools":                       false,
	} {
		if slices.Contains(edges, edge) != want {
			t.Errorf("dependency %q: want %v", edge, want)
		}
	}
}

func TestIncompleteInput(t *testing.T) {
	complete := built(t)
	for want, from := range map[string]sources{
		"-libraries must list": {programs: []string{"dist/runtime/runc"}, dashboard: complete.dashboard},
		"lists no package":     {programs: []string{"dist/runtime/pause"}, dashboard: "LICENSE"},
		"Makefile: ":           {programs: []string{"Makefile"}, dashboard: complete.dashboard},
	} {
		if _, err := from.read(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestFindLicences(t *testing.T) {
	module := fstest.MapFS{"license_test.go": {}, "testdata/LICENSE": {}, "licenses/parse.go": {}}
	if found, err := findLicences(module); err == nil {
		t.Errorf("a module without a licence has %v", found)
	}
	want := []licence{{"LICENSE-2.0", "a"}, {"NOTICE", "b"}, {"forked/Licence.md", "c"}}
	for _, l := range want {
		module[l.path] = &fstest.MapFile{Data: []byte(l.text)}
	}
	if found, err := findLicences(module); err != nil || !slices.Equal(found, want) {
		t.Errorf("got %v, %v", found, err)
	}
}

package gatewaycrd

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"
)

// The derived CRDs have the names, versions, fields, defaults, enums and required fields of those in
// the Go module, and no limit that is stricter.
func TestLikeUpstream(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "sigs.k8s.io/gateway-api").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range Resources() {
		raw, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "config/crd/standard/gateway.networking.k8s.io_"+r.Plural+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		var theirs apiextensions.CustomResourceDefinition
		if err := yaml.Unmarshal(raw, &theirs); err != nil {
			t.Fatal(err)
		}
		ours := r.Definition()
		if diff := cmp.Diff(outline(&theirs), outline(ours), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-upstream +ours):\n%s", r.Plural, diff)
		}
		compare(t, r.Plural, *theirs.Spec.Versions[0].Schema.OpenAPIV3Schema, *ours.Spec.Versions[0].Schema.OpenAPIV3Schema)
	}
}

func outline(crd *apiextensions.CustomResourceDefinition) []any {
	list := []any{crd.Name, crd.Labels, crd.Annotations, crd.Spec.Names, crd.Spec.Scope}
	for _, v := range crd.Spec.Versions {
		if v.Served {
			list = append(list, v.Name, v.Storage, v.Subresources != nil && v.Subresources.Status != nil)
		}
	}
	return list
}

func compare(t *testing.T, path string, theirs, ours schema) {
	facts := func(s schema) map[string]any {
		var value any
		if s.Default != nil {
			if err := json.Unmarshal(s.Default.Raw, &value); err != nil {
				t.Fatalf("%s: %v", path, err)
			}
		}
		var enum []string
		for _, e := range s.Enum {
			enum = append(enum, string(e.Raw))
		}
		slices.Sort(enum)
		return map[string]any{
			"type": s.Type, "default": value, "enum": enum,
			"fields": slices.Sorted(maps.Keys(s.Properties)), "required": slices.Sorted(slices.Values(s.Required)),
		}
	}
	want, got := facts(theirs), facts(ours)
	for name := range want {
		if !cmp.Equal(want[name], got[name]) {
			t.Errorf("%s: %s is %v, upstream's is %v", path, name, got[name], want[name])
		}
	}
	for name, limits := range map[string][2]*int64{"maxLength": {theirs.MaxLength, ours.MaxLength}, "maxItems": {theirs.MaxItems, ours.MaxItems}} {
		if limits[0] != nil && limits[1] != nil && *limits[1] < *limits[0] {
			t.Errorf("%s: %s is %d, upstream's is %d", path, name, *limits[1], *limits[0])
		}
	}
	if ours.XListMapKeys != nil && fmt.Sprint(ours.XListMapKeys) != fmt.Sprint(theirs.XListMapKeys) {
		t.Errorf("%s: list keys are %v, upstream's are %v", path, ours.XListMapKeys, theirs.XListMapKeys)
	}
	if theirs.Items != nil && ours.Items != nil {
		compare(t, path+"[]", *theirs.Items.Schema, *ours.Items.Schema)
	}
	for name, field := range theirs.Properties {
		compare(t, path+"."+name, field, ours.Properties[name])
	}
}

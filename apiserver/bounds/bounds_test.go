package bounds

import (
	"encoding/json"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/randfill"
)

// In every type of the API, in JSON and in protobuf, ordinary objects pass and every single
// quantity is found.
func TestQuantitiesAreFound(t *testing.T) {
	const usual, huge = "123456789", "1e-999999"
	filler := randfill.NewWithSeed(1).NilChance(0).NumElements(1, 1).MaxDepth(20).Funcs(
		func(q *resource.Quantity, _ randfill.Continue) { *q = resource.MustParse(usual) },
		func(s *string, _ randfill.Continue) { *s = huge },
		func(f *metav1.FieldsV1, _ randfill.Continue) { f.SetRawString("{}") },
		func(r *runtime.RawExtension, _ randfill.Continue) { r.Raw = []byte("{}") },
		func(*apiextensionsv1.JSONSchemaProps, randfill.Continue) {},
	)
	found := 0
	for kind, typ := range scheme.Scheme.AllKnownTypes() {
		obj, ok := reflect.New(typ).Interface().(interface {
			metav1.Object
			Marshal() ([]byte, error)
		})
		if !ok {
			continue
		}
		filler.Fill(obj)
		try := func(check func([]byte, any) error, data []byte, err error) {
			if err := errors.Join(err, check(data, obj)); err != nil {
				t.Fatalf("%s: %v", kind.Kind, err)
			}
			for _, at := range regexp.MustCompile(usual).FindAllIndex(data, -1) {
				if found++; check(slices.Concat(data[:at[0]], []byte(huge), data[at[1]:]), obj) == nil {
					t.Errorf("%s: the quantity after %q is overlooked", kind.Kind, data[max(0, at[0]-60):at[0]])
				}
			}
		}
		text, err := json.Marshal(obj)
		try(JSON, text, err)
		message, err := obj.Marshal()
		try(Protobuf, message, err)
	}
	if found < 100 {
		t.Errorf("only %d quantities were tried", found)
	}
}

func TestJSON(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }
	nested := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for _, c := range []struct {
		text string
		ok   bool
	}{
		{nested(maxDepth), true},
		{nested(maxDepth + 1), false},
		{`"\"` + nested(1000) + `"`, true},
		{list("0", maxEntries), true},
		{list("0", maxEntries+1), false},
		{list(list("0", 500), 500), false},
		{`{"spec":{"overhead":{"a":"1e-9","b":"8Ei","c":1E+018}}}`, true},
		{`{"sp\u0065c": {"Overhead": {"a": 1E9999 }}, "spec": {}}`, false},
		{`]]},"`, true},
	} {
		if err := JSON([]byte(c.text), &corev1.Pod{}); (err == nil) != c.ok {
			t.Errorf("%.70s (%d bytes): %v", c.text, len(c.text), err)
		}
	}
}

func TestYAML(t *testing.T) {
	if got, err := YAML([]byte("{a: &x [1], b: *x}")); string(got) != `{"a":[1],"b":[1]}` {
		t.Errorf("an alias gives %s, %v", got, err)
	}
	if _, err := YAML([]byte("&x [*x]")); err == nil {
		t.Error("an alias contains itself")
	}
}

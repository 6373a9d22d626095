package historyapi

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

func TestDiff(t *testing.T) {
	const secret = "apiVersion: v1, kind: Secret, "
	long := strings.Repeat("x", 500)
	for _, tc := range [][3]string{
		{"status: {a: 1}, metadata: {uid: a, generation: 1}", "metadata: {annotations: {deployment.kubernetes.io/revision: '2'}}", ""},
		{"a: {b: 1}", "c: {d: ''}", `a.b: removed 1 c.d: added ""`},
		{"", "emptyDir: {}", "emptyDir: added {}"},
		{"l: [{name: a, v: 1}]", "l: [{name: b}, {name: a, v: 2}]", `l[a].v: 1 -> 2 l[b]: added {"name":"b"}`},
		{"l: [{name: a}, {name: b}]", "l: [{name: b}, {name: a}]", `l: [{"name":"a"},{"name":"b"}] -> [{"name":"b"},{"name":"a"}]`},
		{"l: [a, b], m: [a]", "l: [a, c], m: [a, b]", `l[1]: b -> c m: ["a"] -> ["a","b"]`},
		{`f: "a\nb\nc\n"`, `f: "a\nB\nc\n"`, "f: b\n -> B\n"},
		{"f: " + long + "1", "f: " + long + "2", "f: ..." + long[:40] + "1 -> ..." + long[:40] + "2"},
		{secret + "data: {k: YQ==}", secret + "metadata: {annotations: {copy: a}}", "data.k: removed (hidden) metadata.annotations.copy: added (hidden)"},
	} {
		var states [2]unstructured.Unstructured
		for i := range states {
			if err := yaml.Unmarshal([]byte("{"+tc[i]+"}"), &states[i].Object); err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(Diff(&states[0], &states[1], false)); got != "["+tc[2]+"]" {
			t.Errorf("%.50s to %.50s: got %q, want %q", tc[0], tc[1], got, tc[2])
		}
	}
}

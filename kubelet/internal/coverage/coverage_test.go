package coverage

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

func TestEveryFieldHasARow(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if !hasRows(typ) || seen[typ] {
			return
		}
		seen[typ] = true
		unused := maps.Clone(rows[typ])
		for f := range typ.Fields() {
			name := jsonName(f)
			r, ok := unused[name]
			delete(unused, name)
			switch {
			case name == "" || r.support == implemented:
				walk(f.Type)
			case !ok:
				t.Errorf("%s.%s has no row: implement it, or list it as irrelevant or refused", typ.Name(), name)
			case r.note == "":
				t.Errorf("%s.%s needs a note", typ.Name(), name)
			}
		}
		for name := range unused {
			t.Errorf("%s has no field %s", typ.Name(), name)
		}
	}
	walk(reflect.TypeFor[corev1.PodSpec]())
	walk(reflect.TypeFor[corev1.PersistentVolumeSpec]())
	walk(reflect.TypeFor[corev1.PersistentVolumeClaimSpec]())
	for typ := range rows {
		if !seen[typ] {
			t.Errorf("no implemented field has the type %s", typ.Name())
		}
	}
}

func TestCheck(t *testing.T) {
	for spec, want := range map[string]string{
		`{containers: [{name: a, ports: [{hostPort: 1}], resources: {limits: {cpu: 1}}}], affinity: {nodeAffinity: {}}}`: "",
		`{volumes: [{name: a, persistentVolumeClaim: {claimName: c}}], evictionResponders: []}`:                          "",
		`{volumes: [{name: a, emptyDir: {}}, {name: b, rbd: {}}]}`:                                                       "spec.volumes[1].rbd",
		`{containers: [{livenessProbe: {grpc: {mode: TLS}}}]}`:                                                           "spec.containers[0].livenessProbe.grpc.mode",
		`{ephemeralContainers: [{lifecycle: {stopSignal: SIGINT}}]}`:                                                     "spec.ephemeralContainers[0].lifecycle.stopSignal",
	} {
		var pod corev1.Pod
		if err := yaml.UnmarshalStrict([]byte(spec), &pod.Spec); err != nil {
			t.Fatal(err)
		}
		got := ""
		if err := Check(&pod); err != nil {
			got, _, _ = strings.Cut(err.Error(), " is not supported")
		}
		if got != want {
			t.Errorf("%s: refused %q, want %q", spec, got, want)
		}
	}
}

func TestDocs(t *testing.T) {
	var b strings.Builder
	b.WriteString("\n| type | fields | on the node | note |\n| --- | --- | --- | --- |\n")
	var alphas []string
	for _, entry := range table {
		name := reflect.TypeOf(entry.example).Name()
		for _, r := range entry.rows {
			fields := strings.Fields(r.fields)
			if r.note == alpha {
				for _, f := range fields {
					alphas = append(alphas, "`"+name+"."+f+"`")
				}
			} else if r.support != implemented {
				effect := map[support]string{refused: "the pod fails", irrelevant: "nothing to do"}[r.support]
				if name == "PersistentVolumeSource" {
					effect = "the pod stays Pending"
				}
				fmt.Fprintf(&b, "| %s | `%s` | %s | %s |\n", name, strings.Join(fields, "` `"), effect, r.note)
			}
		}
	}
	fmt.Fprintf(&b, "\nThe API server drops these alpha fields, and a node refuses them: %s.\n", strings.Join(alphas, ", "))

	manualtest.Generated(t, "docs/reference/fields.md", "pods", b.String())
}

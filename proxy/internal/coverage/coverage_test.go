package coverage

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

func TestEveryFieldHasARow(t *testing.T) {
	unused := map[string]row{} // by TYPE.FIELD
	for _, entry := range table {
		for _, r := range entry.rows {
			for name := range strings.FieldsSeq(r.fields) {
				unused[reflect.TypeOf(entry.example).Name()+"."+name] = r
			}
		}
	}
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct {
			return
		}
		for f := range typ.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			name = typ.Name() + "." + name
			r, ok := unused[name]
			if delete(unused, name); !ok {
				t.Errorf("%s has no row: implement it, or say what acts on it", name)
			} else if r.elsewhere == "" {
				walk(f.Type)
			}
		}
	}
	walk(reflect.TypeFor[corev1.ServiceSpec]())
	walk(reflect.TypeFor[corev1.LoadBalancerIngress]())
	walk(reflect.TypeFor[discoveryv1.Endpoint]())
	for name := range unused {
		t.Errorf("there is no field %s", name)
	}
}

func TestDocs(t *testing.T) {
	var b strings.Builder
	b.WriteString("\n| type | fields | read by |\n| --- | --- | --- |\n")
	for _, entry := range table {
		for _, r := range entry.rows {
			if r.elsewhere != "" {
				fmt.Fprintf(&b, "| %s | `%s` | %s |\n", reflect.TypeOf(entry.example).Name(), strings.ReplaceAll(r.fields, " ", "` `"), r.elsewhere)
			}
		}
	}
	manualtest.Generated(t, "docs/reference/fields.md", "services", b.String())
}

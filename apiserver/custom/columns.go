package custom

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/client-go/util/jsonpath"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// finder is a compiled simple JSONPath. An invalid path is nil and matches nothing.
type finder struct{ path *jsonpath.JSONPath }

func newFinder(path string) finder {
	parsed := jsonpath.New("").AllowMissingKeys(true)
	if parsed.Parse("{"+path+"}") != nil {
		return finder{}
	}
	return finder{parsed}
}

// find returns the first value that the path matches, or nil.
func (f finder) find(whole map[string]any) any {
	if f.path == nil {
		return nil
	}
	found, err := f.path.FindResults(whole)
	if err != nil || len(found) == 0 || len(found[0]) == 0 || !found[0][0].IsValid() {
		return nil
	}
	return found[0][0].Interface()
}

// selectableFields returns the function that extracts the fields for field selectors.
func selectableFields(selectable []apiextensionsv1.SelectableField) func(registry.Object) fields.Set {
	finders := map[string]finder{}
	for _, f := range selectable {
		finders[strings.TrimPrefix(f.JSONPath, ".")] = newFinder(f.JSONPath)
	}
	return func(obj registry.Object) fields.Set {
		set, whole := fields.Set{}, obj.(*Object).Whole()
		for name, f := range finders {
			set[name] = ""
			if value := f.find(whole); value != nil {
				set[name] = fmt.Sprint(value)
			}
		}
		return set
	}
}

// columns returns the Table columns and cell function of a resource: the name, followed by the
// CRD's printer columns or else the age.
func columns(wanted []apiextensionsv1.CustomResourceColumnDefinition) ([]metav1.TableColumnDefinition, func(registry.Object, time.Time) []any) {
	if len(wanted) == 0 {
		wanted = []apiextensionsv1.CustomResourceColumnDefinition{
			{Name: "Age", Type: "date", Description: metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"], JSONPath: ".metadata.creationTimestamp"},
		}
	}
	definitions := []metav1.TableColumnDefinition{{Name: "Name", Type: "string", Format: "name", Description: metav1.ObjectMeta{}.SwaggerDoc()["name"]}}
	finders := make([]finder, len(wanted))
	for i, c := range wanted {
		finders[i] = newFinder(c.JSONPath)
		d := metav1.TableColumnDefinition{Name: c.Name, Type: c.Type, Format: c.Format, Description: c.Description, Priority: c.Priority}
		if d.Description == "" {
			d.Description = "Custom resource definition column (in JSONPath format): " + c.JSONPath
		}
		definitions = append(definitions, d)
	}
	return definitions, func(obj registry.Object, now time.Time) []any {
		cells, whole := []any{obj.GetName()}, obj.(*Object).Whole()
		for i, c := range wanted {
			cells = append(cells, cell(c.Type, finders[i].find(whole), now))
		}
		return cells
	}
}

// cell formats a value for a column type. It returns nil for a value of another type.
func cell(columnType string, value any, now time.Time) any {
	switch columnType {
	case "string":
		if value == nil {
			return nil
		}
		var text bytes.Buffer
		if jsonpath.New("").PrintResults(&text, []reflect.Value{reflect.ValueOf(value)}) != nil {
			return nil
		}
		return text.String()
	case "integer":
		switch n := value.(type) {
		case int64:
			return n
		case float64:
			return int64(n)
		}
	case "number":
		switch n := value.(type) {
		case int64:
			return float64(n)
		case float64:
			return n
		}
	case "boolean":
		if b, ok := value.(bool); ok {
			return b
		}
	case "date":
		s, ok := value.(string)
		if !ok {
			return nil
		}
		t, err := time.Parse(time.RFC3339, s)
		if err != nil {
			return "<invalid>"
		}
		return duration.HumanDuration(now.Sub(t))
	}
	return nil
}

package differential

import (
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// broken creates the objects of a kind in a dry run, with each field missing, invalid or added. It
// then does the same to their status.
func broken(k kind, objects []object) Case {
	s := &steps{kind: k, case_: Case{Kind: k.title(), Name: k.title() + "/fields"}}
	f := &fielder{seen: map[string]bool{}, kind: k, values: wrongValues}
	for _, o := range objects {
		f.object, f.skip = o, map[string]bool{"status": true}
		f.emit = func(what string, changed object) {
			s.add(what, http.MethodPost, k.at()+"?dryRun=All", "", changed)
		}
		f.walk(o, k.typ(), nil, nil)
	}
	if k.restless {
		return s.case_
	}
	for _, o := range objects {
		status, ok := o["status"]
		if !ok {
			continue
		}
		name := nameOf(o)
		s.add("create "+name, http.MethodPost, k.at(), "", o)
		f.object, f.skip = o, nil
		f.emit = func(what string, changed object) {
			changed["metadata"].(object)["resourceVersion"] = "$VERSION"
			s.add(what, http.MethodPut, k.at(name, "status")+"?dryRun=All", "", changed)
		}
		field, _ := k.typ().FieldByName("Status")
		f.walk(status, field.Type, []any{"status"}, nil)
		s.add("delete "+name, http.MethodDelete, k.at(name)+"?gracePeriodSeconds=0", "", nil)
	}
	return s.case_
}

// changed updates every object of a kind, without effect, in one field after the other.
func changed(k kind, objects []object) Case {
	s := &steps{kind: k, case_: Case{Kind: k.title(), Name: k.title() + "/updates"}}
	f := &fielder{seen: map[string]bool{}, kind: k, values: otherValues}
	for _, o := range objects {
		name := nameOf(o)
		s.add("create "+name, http.MethodPost, k.at(), "", o)
		f.object, f.skip = o, map[string]bool{"status": true, "name": true, "kind": true, "apiVersion": true}
		f.emit = func(what string, changed object) {
			changed["metadata"].(object)["resourceVersion"] = "$VERSION"
			s.add(what, http.MethodPut, k.at(name)+"?dryRun=All", "", changed)
		}
		f.walk(o, k.typ(), nil, nil)
		s.add("delete "+name, http.MethodDelete, k.at(name)+"?gracePeriodSeconds=0", "", nil)
	}
	return s.case_
}

// fielder changes an object in one place after the other.
type fielder struct {
	kind   kind
	object object
	skip   map[string]bool // fields at the top, and of metadata
	values func(t reflect.Type, now any) map[string]any
	emit   func(what string, changed object)
	seen   map[string]bool // Go type, field and kind of change: the same type in another place is checked by the same rules
}

// once lists the types that all kinds use in the same way. Their fields are varied only for the
// kind named here.
var once = map[reflect.Type]string{
	reflect.TypeFor[corev1.PodSpec]():                   "Pod",
	reflect.TypeFor[corev1.PersistentVolumeClaimSpec](): "PersistentVolumeClaim",
	reflect.TypeFor[metav1.ObjectMeta]():                "ConfigMap",
	reflect.TypeFor[corev1.NodeSelector]():              "Pod",
	reflect.TypeFor[metav1.LabelSelector]():             "Deployment",
}

// walk visits a value at path in the object. parent is the struct type that contains it.
func (f *fielder) walk(value any, t reflect.Type, path []any, parent reflect.Type) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch v := value.(type) {
	case object:
		if t.Kind() == reflect.Map {
			f.try(path, parent, "with a wrong key", with(v, "Not valid!", first(v)))
			for _, key := range slices.Sorted(maps.Keys(v)) {
				if inner, ok := v[key].(object); ok {
					f.walk(inner, t.Elem(), append(slices.Clone(path), key), parent)
				}
			}
			return
		}
		if t.Kind() == reflect.Struct {
			f.fields(v, t, path)
		}
	case []any:
		if len(v) == 0 {
			return
		}
		f.try(path, parent, "with its first item twice", append(slices.Clone(v), v[0]))
		f.try(path, parent, "with an empty item", append(slices.Clone(v), empty(t.Elem())))
		for i, item := range v {
			f.walk(item, t.Elem(), append(slices.Clone(path), i), parent)
		}
	}
}

func (f *fielder) fields(v object, t reflect.Type, path []any) {
	owner, shared := once[t]
	for _, field := range jsonFields(t) {
		if len(path) < 2 && f.skip[field.name] {
			continue
		}
		at := append(slices.Clone(path), field.name)
		now, present := v[field.name]
		if shared && owner != f.kind.name {
			if present { // a glance is enough
				f.try(at, t, "missing", nil)
			}
			continue
		}
		if !present {
			f.try(at, t, "added", sample(field.typ, 0))
			continue
		}
		f.try(at, t, "missing", nil)
		changes := f.values(field.typ, now)
		for _, what := range slices.Sorted(maps.Keys(changes)) {
			f.try(at, t, what, changes[what])
		}
		f.walk(now, field.typ, at, t)
	}
}

// try emits the object with another value at path, or none if the value is nil. It skips a change
// that was already tried on that field.
func (f *fielder) try(path []any, parent reflect.Type, what string, value any) {
	if len(path) == 0 {
		return
	}
	field, name := "", ""
	for _, step := range path {
		if s, ok := step.(string); ok {
			field = s
			name += "." + s
		} else {
			name += fmt.Sprintf("[%d]", step)
		}
	}
	key := fmt.Sprint(parent, field, what)
	if f.seen[key] {
		return
	}
	f.seen[key] = true
	changed := runtime.DeepCopyJSON(f.object)
	set(changed, path, value)
	if changed["metadata"] == nil {
		changed["metadata"] = object{}
	}
	f.emit(strings.TrimPrefix(name, ".")+" "+what, changed)
}

func set(at any, path []any, value any) {
	for _, step := range path[:len(path)-1] {
		switch s := step.(type) {
		case string:
			at = at.(object)[s]
		case int:
			at = at.([]any)[s]
		}
	}
	switch last := path[len(path)-1].(type) {
	case string:
		if value == nil {
			delete(at.(object), last)
			return
		}
		at.(object)[last] = value
	case int:
		at.([]any)[last] = value
	}
}

type jsonField struct {
	name string
	typ  reflect.Type
}

// jsonFields are the fields of a struct as JSON has them.
func jsonFields(t reflect.Type) (fields []jsonField) {
	for i := range t.NumField() {
		field := t.Field(i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case name == "-" || !field.IsExported():
		case name == "" && (field.Anonymous || strings.Contains(options, "inline")):
			inner := field.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			fields = append(fields, jsonFields(inner)...)
		default:
			fields = append(fields, jsonField{name, field.Type})
		}
	}
	return fields
}

var (
	quantity    = reflect.TypeFor[resource.Quantity]()
	intOrString = reflect.TypeFor[intstr.IntOrString]()
	instant     = reflect.TypeFor[metav1.Time]()
	microtime   = reflect.TypeFor[metav1.MicroTime]()
	raw         = reflect.TypeFor[runtime.RawExtension]()
)

// wrongValues are values that a scalar field should not have.
func wrongValues(t reflect.Type, now any) map[string]any {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t == quantity:
		return map[string]any{"negative": "-1"}
	case t == intOrString:
		return map[string]any{"negative": float64(-1), "wrong": "Not valid!"}
	case t == instant, t == microtime:
		return map[string]any{"wrong": "yesterday"}
	}
	switch v := now.(type) {
	case string:
		return map[string]any{"wrong": "Not valid!", "empty": ""}
	case float64:
		return map[string]any{"negative": float64(-1), "large": float64(70000)}
	case bool:
		return map[string]any{"the other way": !v}
	}
	return nil
}

// otherValues are values that a scalar field might as well have.
func otherValues(t reflect.Type, now any) map[string]any {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == instant || t == microtime {
		return nil
	}
	switch v := now.(type) {
	case string:
		if t == quantity {
			return map[string]any{"another": "3Gi"}
		}
		return map[string]any{"another": v + "x"}
	case float64:
		return map[string]any{"another": v + 1}
	case bool:
		return map[string]any{"the other way": !v}
	}
	return nil
}

// sample is a plausible value for a field that an object does not have.
func sample(t reflect.Type, depth int) any {
	switch t {
	case quantity:
		return "1"
	case intOrString:
		return float64(1)
	case instant:
		return "2020-01-01T00:00:00Z"
	case microtime:
		return "2020-01-01T00:00:00.000000Z"
	case raw:
		return object{}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return sample(t.Elem(), depth)
	case reflect.String:
		return "a"
	case reflect.Bool:
		return true
	case reflect.Struct:
		return empty(t)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "YQ=="
		}
		if depth > 3 {
			return []any{}
		}
		return []any{sample(t.Elem(), depth+1)}
	case reflect.Map:
		return object{"a": sample(t.Elem(), depth+1)}
	}
	return float64(1)
}

func empty(t reflect.Type) any {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct && t != quantity && t != intOrString && t != instant && t != microtime {
		return object{}
	}
	return sample(t, 0)
}

func with(m object, key string, value any) object {
	m = maps.Clone(m)
	m[key] = value
	return m
}

func first(m object) any {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		return m[key]
	}
	return "a"
}

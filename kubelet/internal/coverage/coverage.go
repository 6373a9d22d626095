// Package coverage records what the kubelet does with each field of the spec of a pod, a
// PersistentVolume and a PersistentVolumeClaim.
//
// The table in table.go lists every field. A test walks the Go types, so a field that a new
// Kubernetes version adds cannot be ignored unnoticed. [Check] finds the refused fields in a pod.
// The table in docs/reference/fields.md is generated from the same rows.
package coverage

//go:generate go test -run TestDocs -rewrite-docs

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Reason is the status reason of a pod that sets a refused field.
const Reason = "UnsupportedField"

type support int

const (
	refused     support = iota // the pod fails or, for a PersistentVolume, stays Pending; also the default for a field without a row
	implemented                // the kubelet carries it out; a struct needs rows of its own
	irrelevant                 // another component acts on it, or it has no meaning on Linux
)

// row covers some fields of one type.
type row struct {
	support support
	fields  string // JSON names, separated by spaces
	note    string // for the docs; for refused fields also for the error
}

// rows indexes the table by type and JSON name.
var rows = func() map[reflect.Type]map[string]row {
	index := map[reflect.Type]map[string]row{}
	for _, entry := range table {
		byName := map[string]row{}
		for _, r := range entry.rows {
			for name := range strings.FieldsSeq(r.fields) {
				byName[name] = r
			}
		}
		index[reflect.TypeOf(entry.example)] = byName
	}
	index[reflect.TypeFor[corev1.EphemeralContainerCommon]()] = index[reflect.TypeFor[corev1.Container]()]
	return index
}()

// Check returns an error that names the first field of the pod that the kubelet refuses.
func Check(pod *corev1.Pod) error { return check(reflect.ValueOf(pod.Spec), "spec") }

// CheckVolume is Check for a PersistentVolume.
func CheckVolume(pv *corev1.PersistentVolume) error { return check(reflect.ValueOf(pv.Spec), "spec") }

func check(v reflect.Value, path string) error {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			if err := check(v.Index(i), fmt.Sprintf("%s[%d]", path, i)); err != nil {
				return err
			}
		}
	case v.IsValid() && hasRows(v.Type()):
		for i := range v.NumField() {
			if err := checkField(v, i, path); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkField(parent reflect.Value, i int, path string) error {
	name, v := jsonName(parent.Type().Field(i)), parent.Field(i)
	if name == "" {
		return check(v, path) // The struct is inlined.
	}
	if v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0 {
		return nil
	}
	switch r := rows[parent.Type()][name]; r.support {
	case refused:
		return fmt.Errorf("%s.%s is not supported on this node: %s", path, name, r.note)
	case implemented:
		return check(v, path+"."+name)
	}
	return nil
}

// hasRows reports whether t's fields are listed one by one. Quantities and selectors are not.
func hasRows(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[corev1.Pod]().PkgPath()
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

package bounds

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/api/resource"
)

// layout describes where a Go type has structs and quantities. The position matters: "1e999999" is
// harmless as a label value, where it may be a commit hash. A list has the layout of its items. Nil
// stands for a scalar or unknown type.
type layout struct {
	byName   map[string]*layout
	byNumber map[protowire.Number]*layout
	values   *layout // the layout of a map's values
}

var (
	quantity = &layout{}
	// layouts caches layouts by reflect.Type. It is bounded by the types compiled into the program.
	layouts sync.Map
)

func layoutOf(value any) *layout {
	t := reflect.TypeOf(value)
	if t == nil {
		return nil
	}
	l, ok := layouts.Load(t)
	if !ok {
		l, _ = layouts.LoadOrStore(t, describe(t, map[reflect.Type]*layout{reflect.TypeFor[resource.Quantity](): quantity}))
	}
	return l.(*layout)
}

func describe(t reflect.Type, known map[reflect.Type]*layout) *layout {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer, kind == reflect.Slice:
		return describe(t.Elem(), known)
	case kind == reflect.Map: // in protobuf, a map is a list of entries with the value in field 2
		values := describe(t.Elem(), known)
		return &layout{values: values, byNumber: map[protowire.Number]*layout{2: values}}
	case kind != reflect.Struct, known[t] != nil:
		return known[t]
	}
	l := &layout{byName: map[string]*layout{}, byNumber: map[protowire.Number]*layout{}}
	known[t] = l
	for f := range t.Fields() {
		if !f.IsExported() {
			continue
		}
		inner := describe(f.Type, known)

		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name == "" && inner != nil {
			maps.Copy(l.byName, inner.byName) // inline
		} else {
			l.byName[name] = inner
		}
		if tag := strings.Split(f.Tag.Get("protobuf"), ","); len(tag) > 1 {
			number, _ := strconv.Atoi(tag[1])
			l.byNumber[protowire.Number(number)] = inner
		}
	}
	return l
}

// named returns the layout of a field, given its name as a JSON string. Some decoders match names
// case-insensitively.
func (l *layout) named(quoted []byte) *layout {
	switch {
	case l == nil:
		return nil
	case l.byName == nil:
		return l.values
	}
	if inner, ok := l.byName[string(bytes.Trim(quoted, `"`))]; ok {
		return inner
	}
	var name string
	_ = json.Unmarshal(quoted, &name) // an invalid string matches no field
	for known, inner := range l.byName {
		if strings.EqualFold(known, name) {
			return inner
		}
	}
	return nil
}

func (l *layout) numbered(n protowire.Number) *layout {
	if l == nil {
		return nil
	}
	return l.byNumber[n]
}

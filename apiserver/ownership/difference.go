package ownership

import (
	"hash/maphash"
	"reflect"
	"slices"
	"strconv"
	"strings"

	smd "sigs.k8s.io/structured-merge-diff/v6/schema"
)

// difference hashes how two objects differ: which fields were added, changed or removed, but not
// their values. If two changes have the same hash, the managedfields library finds the same sets of
// fields for them, apart from the variables. The reverse need not hold.
//
// Its methods return false for a change that they cannot describe.
type difference struct {
	maphash.Hash
	schema    *smd.Schema
	variables variables
}

func (d *difference) flags(flags ...bool) {
	for _, set := range flags {
		maphash.WriteComparable(&d.Hash, set)
	}
}

// values hashes the difference between two values. One that is absent is passed as a zero value.
func (d *difference) values(a, b reflect.Value, t smd.TypeRef) bool {
	result := compareValues(a, b)
	if d.flags(result == same, result == different); result == same {
		return true
	}
	d.flags(a.IsZero(), b.IsZero())
	atom, known := d.schema.Resolve(t)
	if !known {
		return false
	}
	switch a.Kind() {
	case reflect.Pointer:
		return d.values(elemOrZero(a), elemOrZero(b), t)
	case reflect.Struct:
		if t := a.Type(); t == timeType || t == microTimeType || t == quantityType {
			d.flags(isZero(a), isZero(b))
			return true
		} else if l := layoutOf(t); !l.opaque && isGranular(atom.Map) {
			return d.fields(a, b, l, atom.Map)
		}
	case reflect.Map, reflect.Slice:
		switch d.flags(a.Len() == 0, b.Len() == 0); {
		case a.Len()+b.Len() == 0:
			return true
		case a.Kind() == reflect.Map && isGranular(atom.Map):
			return d.entries(a, b, atom.Map)
		case a.Kind() == reflect.Slice && atom.List != nil && atom.List.ElementRelationship != smd.Atomic:
			return d.items(a, b, atom.List)
		}
	}
	return result == different
}

// isZero calls the IsZero method of a time or quantity, which decides whether JSON omits it.
func isZero(v reflect.Value) bool {
	addressable := reflect.New(v.Type())
	addressable.Elem().Set(v)
	return addressable.Interface().(interface{ IsZero() bool }).IsZero()
}

func isGranular(m *smd.Map) bool { return m != nil && m.ElementRelationship != smd.Atomic }

func typeOfField(m *smd.Map, name string) smd.TypeRef {
	if field, ok := m.FindField(name); ok {
		return field.Type
	}
	return m.ElementType
}

func (d *difference) fields(a, b reflect.Value, l *layout, m *smd.Map) bool {
	for i := range l.fields {
		if f := &l.fields[i]; f.compare(a, b) != same {
			writeString(&d.Hash, f.name)
			if !d.values(a.FieldByIndex(f.index), b.FieldByIndex(f.index), typeOfField(m, f.name)) {
				return false
			}
		}
	}
	writeString(&d.Hash, "") // ends the fields
	return true
}

// pair is an entry of a map or an item of a list, before and after. Either may be invalid.
type pair struct {
	key    string
	values [2]reflect.Value
}

// changedPairs matches the elements of two maps or lists by their keys, and returns those that are
// not the same, ordered by key. It fails if a list has a key twice.
func changedPairs(a, b []pair) (changed []pair, ok bool) {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(p, q pair) int { return strings.Compare(p.key, q.key) })
	for i := 0; i < len(all); i++ {
		p := all[i]
		for ; i+1 < len(all) && all[i+1].key == p.key; i++ {
			if p.values[1].IsValid() || !all[i+1].values[1].IsValid() {
				return nil, false
			}
			p.values[1] = all[i+1].values[1]
		}
		if !p.values[0].IsValid() || !p.values[1].IsValid() || compareValues(p.values[0], p.values[1]) != same {
			changed = append(changed, p)
		}
	}
	return changed, true
}

func (d *difference) pair(p pair, elem reflect.Type, t smd.TypeRef) bool {
	writeString(&d.Hash, p.key)
	for side, v := range p.values {
		if d.flags(v.IsValid()); !v.IsValid() {
			p.values[side] = reflect.Zero(elem)
		}
	}
	return d.values(p.values[0], p.values[1], t)
}

func (d *difference) entries(a, b reflect.Value, m *smd.Map) bool {
	var sides [2][]pair
	for side, v := range []reflect.Value{a, b} {
		for entries := v.MapRange(); entries.Next(); {
			p := pair{key: entries.Key().String()}
			p.values[side] = entries.Value()
			sides[side] = append(sides[side], p)
		}
	}
	changed, ok := changedPairs(sides[0], sides[1])
	writeNumber(&d.Hash, uint64(len(changed)))
	for _, p := range changed {
		ok = ok && d.pair(p, a.Type().Elem(), typeOfField(m, p.key))
	}
	return ok
}

func (d *difference) items(a, b reflect.Value, list *smd.List) bool {
	var sides [2][]pair
	for side, v := range []reflect.Value{a, b} {
		sides[side] = make([]pair, v.Len())
		for i := range sides[side] {
			p, ok := &sides[side][i], false
			if p.key, ok = keyOfItem(v.Index(i), list.Keys); !ok {
				return false
			}
			p.values[side] = v.Index(i)
		}
	}
	changed, ok := changedPairs(sides[0], sides[1])
	writeNumber(&d.Hash, uint64(len(changed)))
	for _, p := range changed {
		if len(list.Keys) == 1 && slices.Contains(variableKeys, list.Keys[0]) {
			ok = ok && isPlain(p.key)
			p.key = d.variables.name(p.key)
		}
		ok = ok && d.pair(p, a.Type().Elem(), list.ElementType)
	}
	return ok
}

// keyOfItem returns what identifies an item: its key fields, or its value in a set. It fails if a key
// field is not set, because the schema may have a default for it.
func keyOfItem(item reflect.Value, keys []string) (key string, ok bool) {
	if len(keys) == 0 {
		return scalarText(item)
	}
	if item.Kind() != reflect.Struct {
		return "", false
	}
	fields := layoutOf(item.Type()).fields
	for _, name := range keys {
		i := slices.IndexFunc(fields, func(f jsonField) bool { return f.name == name })
		if i < 0 {
			return "", false
		}
		text, ok := scalarText(item.FieldByIndex(fields[i].index))
		if !ok || len(keys) == 1 {
			return text, ok
		}
		key += strconv.Quote(text)
	}
	return key, true
}

func scalarText(v reflect.Value) (text string, ok bool) {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.String:
		return v.String(), !v.IsZero()
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10), !v.IsZero()
	}
	return "", false
}

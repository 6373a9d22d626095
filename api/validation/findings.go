package validation

import (
	"fmt"
	"iter"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// findings collects what is wrong with an object that has many rules.
type findings struct{ errs field.ErrorList }

func (f *findings) add(errs ...*field.Error) { f.errs = append(f.errs, errs...) }

// invalidIf notes a wrong value, and returns wrong.
func (f *findings) invalidIf(wrong bool, path *field.Path, value any, format string, args ...any) bool {
	if wrong {
		f.add(field.Invalid(path, value, fmt.Sprintf(format, args...)))
	}
	return wrong
}

// requiredIf notes a missing value, and returns missing.
func (f *findings) requiredIf(missing bool, path *field.Path, detail string) bool {
	if missing {
		f.add(field.Required(path, detail))
	}
	return missing
}

// forbiddenIf notes a value that may not be there, and returns there.
func (f *findings) forbiddenIf(there bool, path *field.Path, detail string) bool {
	if there {
		f.add(field.Forbidden(path, detail))
	}
	return there
}

// tooMany notes and reports that a list has more items than it may.
func (f *findings) tooMany(path *field.Path, items, limit int) bool {
	if items > limit {
		f.add(field.TooMany(path, items, limit))
	}
	return items > limit
}

// tooLong notes and reports that a value has more bytes than it may.
func (f *findings) tooLong(path *field.Path, bytes, limit int) bool {
	if bytes > limit {
		f.add(field.TooLong(path, "", limit))
	}
	return bytes > limit
}

// each yields the items of a list with their paths.
func each[T any](path *field.Path, list []T) iter.Seq2[*field.Path, *T] {
	return func(yield func(*field.Path, *T) bool) {
		for i := range list {
			if !yield(path.Index(i), &list[i]) {
				return
			}
		}
	}
}

// duplicates finds the items of a list whose key an earlier one has.
func duplicates[T any, K comparable](path *field.Path, list []T, key func(T) K) (errs field.ErrorList) {
	seen := make(map[K]bool, len(list))
	for i, item := range list {
		k := key(item)
		if seen[k] {
			errs = append(errs, field.Duplicate(path.Index(i), k))
		}
		seen[k] = true
	}
	return errs
}

func itself[T any](value T) T { return value }

// omitted stands in a refusal for a value that is too large, or too secret, to be quoted.
const omitted = "<value omitted>"

package validation

import (
	"fmt"
	"iter"

	"k8s.io/apimachinery/pkg/util/validation/field"
)

// errorList collects field errors, for objects with many rules.
type errorList struct{ errs field.ErrorList }

func (f *errorList) add(errs ...*field.Error) { f.errs = append(f.errs, errs...) }

// invalidIf adds an Invalid error if wrong is true, and returns wrong.
func (f *errorList) invalidIf(wrong bool, path *field.Path, value any, format string, args ...any) bool {
	if wrong {
		f.add(field.Invalid(path, value, fmt.Sprintf(format, args...)))
	}
	return wrong
}

// requiredIf adds a Required error if missing is true, and returns missing.
func (f *errorList) requiredIf(missing bool, path *field.Path, detail string) bool {
	if missing {
		f.add(field.Required(path, detail))
	}
	return missing
}

// forbiddenIf adds a Forbidden error if there is true, and returns there.
func (f *errorList) forbiddenIf(there bool, path *field.Path, detail string) bool {
	if there {
		f.add(field.Forbidden(path, detail))
	}
	return there
}

// tooMany adds a TooMany error and returns true if items exceeds limit.
func (f *errorList) tooMany(path *field.Path, items, limit int) bool {
	if items > limit {
		f.add(field.TooMany(path, items, limit))
	}
	return items > limit
}

// tooLong adds a TooLong error and returns true if bytes exceeds limit.
func (f *errorList) tooLong(path *field.Path, bytes, limit int) bool {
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

// duplicates returns an error for each item that has the same key as an earlier one.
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

// omitted replaces, in an error, a value that is too large or too sensitive to quote.
const omitted = "<value omitted>"

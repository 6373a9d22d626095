package ownership

import (
	"hash/maphash"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// variableKeys are the list keys whose values differ between objects that are otherwise alike: a
// pod's addresses, and the UID of an owner. The managedfields library only compares and sorts such
// values, so its result for one object holds for another after renaming them.
var variableKeys = []string{"ip", "uid"}

// maxVariables bounds the values that are renamed in one change.
const maxVariables = 16

// variables holds the values of such keys. In memoized managedFields, their positions here are the
// placeholders: k:{"ip":"10.1.2.3"} becomes k:{"ip":"0"}.
type variables []string

// name returns the placeholder for a value, which it adds if it is new. Beyond maxVariables the result
// is meaningless, and hashOrder fails.
func (v *variables) name(value string) string {
	i := slices.Index(*v, value)
	if i < 0 && len(*v) <= maxVariables {
		i, *v = len(*v), append(*v, value)
	}
	return strconv.Itoa(i)
}

// value is the inverse of name.
func (v variables) value(name string) string {
	i, _ := strconv.Atoi(name)
	return v[i]
}

// hashOrder hashes how the values sort, because the keys in managedFields are sorted.
func (v variables) hashOrder(h *maphash.Hash) bool {
	sorted := slices.Sorted(slices.Values(v))
	for _, value := range v {
		writeNumber(h, uint64(slices.Index(sorted, value)))
	}
	return len(v) <= maxVariables
}

// isPlain reports whether a value is written the same inside JSON strings.
func isPlain(value string) bool {
	return !strings.ContainsFunc(value, func(r rune) bool {
		return !('0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || r == '.' || r == ':' || r == '-')
	})
}

// renameEntries returns a copy of entries in which the values of variableKeys are replaced. It fails
// if one is not plain.
func renameEntries(entries []metav1.ManagedFieldsEntry, replace func(string) string) (_ []metav1.ManagedFieldsEntry, ok bool) {
	entries = slices.Clone(entries)
	for i, e := range entries {
		text, ok := rename(e.FieldsV1.GetRawString(), replace)
		if !ok {
			return nil, false
		}
		entries[i].FieldsV1 = metav1.NewFieldsV1(text)
	}
	return entries, true
}

func rename(fields string, replace func(string) string) (_ string, ok bool) {
	const beforeKey, beforeValue, afterValue = `"k:{\"`, `\":\"`, `\"}"`
	var renamed strings.Builder
	copied := 0
	for at := 0; ; {
		i := strings.Index(fields[at:], beforeKey)
		if i < 0 {
			break
		}
		inName := strings.HasSuffix(fields[:at+i], `\`) // the quote is part of a map key
		at += i + len(beforeKey)
		i = slices.IndexFunc(variableKeys, func(key string) bool { return strings.HasPrefix(fields[at:], key+beforeValue) })
		if i < 0 || inName {
			continue
		}
		at += len(variableKeys[i]) + len(beforeValue)
		value, _, closed := strings.Cut(fields[at:], afterValue)
		if !closed || !isPlain(value) {
			return "", false
		}
		renamed.Grow(len(fields) - copied)
		renamed.WriteString(fields[copied:at])
		renamed.WriteString(replace(value))
		copied = at + len(value)
	}
	if copied == 0 {
		return fields, true
	}
	renamed.WriteString(fields[copied:])
	return renamed.String(), true
}

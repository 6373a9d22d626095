package historyapi

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Hidden stands for a value of a Secret.
const Hidden = "(hidden)"

const (
	maxValue    = 200 // bytes of a value in a Field
	valueMargin = 40  // bytes before the first difference of long values
	// Below maxPath bytes of a path or maxDepth levels, values are compared whole.
	maxPath, maxDepth = 500, 20
	maxDifferences    = 1000
)

// Field is one difference. Its values are abridged, and empty if the field is absent.
type Field struct {
	// Path names list items by their name, or else their index: spec.containers[app].ports[0].
	Path string `json:"path"`
	Old  string `json:"old,omitempty"`
	New  string `json:"new,omitempty"`
}

// String returns the difference as one line, which may contain control characters.
func (f Field) String() string {
	switch {
	case f.Old == "":
		return f.Path + ": added " + f.New
	case f.New == "":
		return f.Path + ": removed " + f.Old
	}
	return f.Path + ": " + f.Old + " -> " + f.New
}

// Diff compares what two states of an object are meant to be. It ignores the status and what the
// server maintains. Unless secrets is set, it hides the values of a Secret. It stops at 1,000.
func Diff(before, after *unstructured.Unstructured, secrets bool) []Field {
	d := differ{secret: isSecret(before), reveal: secrets}
	d.compare("", intent(before), intent(after))
	return d.fields
}

// HideSecret replaces the values of a Secret. Tools copy them into annotations too.
func HideSecret(o *unstructured.Unstructured) {
	if o == nil || !isSecret(o) {
		return
	}
	metadata, _ := o.Object["metadata"].(map[string]any)
	for _, part := range []any{o.Object["data"], metadata["annotations"]} {
		values, _ := part.(map[string]any)
		for key := range values {
			values[key] = Hidden
		}
	}
}

func isSecret(o *unstructured.Unstructured) bool {
	return o.GetAPIVersion() == "v1" && o.GetKind() == "Secret"
}

func intent(o *unstructured.Unstructured) map[string]any {
	content := maps.Clone(o.Object)
	delete(content, "status")
	delete(content, "apiVersion")
	metadata, _ := content["metadata"].(map[string]any)
	annotations, _ := metadata["annotations"].(map[string]any)
	annotations = maps.Clone(annotations)
	delete(annotations, corev1.LastAppliedConfigAnnotation)
	delete(annotations, "deployment.kubernetes.io/revision")
	content["metadata"] = map[string]any{
		"labels": metadata["labels"], "annotations": annotations, "ownerReferences": metadata["ownerReferences"], "finalizers": metadata["finalizers"],
	}
	return content
}

type differ struct {
	secret, reveal bool
	depth          int
	fields         []Field
}

func (d *differ) compare(path string, before, after any) {
	d.depth++
	defer func() { d.depth-- }()
	found, descend := len(d.fields), len(path) <= maxPath && d.depth <= maxDepth
	if a, b, ok := both[map[string]any](before, after); ok && descend {
		for _, key := range keysOf(a, b) {
			d.compare(path+"."+key, a[key], b[key])
		}
		if before != nil && after != nil {
			return
		}
	} else if a, b, ok := both[[]any](before, after); ok && descend {
		d.compareLists(path, a, b)
	}
	if len(d.fields) == found && !reflect.DeepEqual(before, after) {
		d.add(path, before, after)
	}
}

// compareLists finds nothing if the items cannot be paired, or only their order differs.
func (d *differ) compareLists(path string, before, after []any) {
	a, b := byName(before), byName(after)
	if len(a) != len(before) || len(b) != len(after) {
		for i := 0; i < len(before) && len(before) == len(after); i++ {
			d.compare(fmt.Sprintf("%s[%d]", path, i), before[i], after[i])
		}
		return
	}
	for _, name := range keysOf(a, b) {
		if a[name] == nil || b[name] == nil {
			d.add(path+"["+name+"]", a[name], b[name])
		} else {
			d.compare(path+"["+name+"]", a[name], b[name])
		}
	}
}

// both converts two values if each is a T or absent.
func both[T any](x, y any) (a, b T, ok bool) {
	a, aIs := x.(T)
	b, bIs := y.(T)
	return a, b, (aIs || x == nil) && (bIs || y == nil)
}

func keysOf(a, b map[string]any) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

func byName(items []any) map[string]any {
	named := map[string]any{}
	for _, item := range items {
		fields, _ := item.(map[string]any)
		if name, ok := fields["name"].(string); ok {
			named[name] = item
		}
	}
	return named
}

func (d *differ) add(path string, before, after any) {
	if len(d.fields) == maxDifferences {
		return
	}
	path = strings.TrimPrefix(path, ".")
	a, b := differingParts(d.format(path, before), d.format(path, after))
	d.fields = append(d.fields, Field{Path: truncate(path, maxPath), Old: truncate(a, maxValue), New: truncate(b, maxValue)})
}

func (d *differ) format(path string, value any) string {
	text, _ := value.(string)
	data := d.secret && strings.HasPrefix(path, "data")
	switch {
	case value == nil:
		return ""
	case !d.reveal && (data || d.secret && strings.HasPrefix(path, "metadata.annotations")):
		return Hidden
	case text == "":
		encoded, _ := json.Marshal(value) // It was decoded from JSON.
		return string(encoded)
	case data:
		decoded, _ := base64.StdEncoding.DecodeString(text) // The API server has encoded it.
		return string(decoded)
	}
	return text
}

// differingParts drops the lines that two texts begin and end with, and most of the common start of
// a long line. At least one line of each stays.
func differingParts(before, after string) (string, string) {
	a, b := slices.Collect(strings.Lines(before)), slices.Collect(strings.Lines(after))
	for min(len(a), len(b)) > 1 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for min(len(a), len(b)) > 1 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	before, after = strings.Join(a, ""), strings.Join(b, "")
	common := 0
	for common < min(len(before), len(after)) && before[common] == after[common] {
		common++
	}
	if common > maxValue-valueMargin {
		return "..." + strings.ToValidUTF8(before[common-valueMargin:], ""), "..." + strings.ToValidUTF8(after[common-valueMargin:], "")
	}
	return before, after
}

func truncate(text string, limit int) string {
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit], "") + "..."
	}
	return strings.Clone(text) // It may be a part of a large value.
}

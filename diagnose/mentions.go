package diagnose

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	quantity "k8s.io/apimachinery/pkg/api/resource"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// The functions here compare a change with what a finding says.

// mentions reports whether a text has a name as a whole word.
func mentions(text, name string) bool {
	pattern, err := regexp.Compile(`(^|[^\w.-])` + regexp.QuoteMeta(name) + `\.?($|[^\w.-])`)
	return name != "" && err == nil && pattern.MatchString(text)
}

var jsonValue = regexp.MustCompile(`(?:"([^"]*)"|(\d+))(:?)`)

// scalars returns a field's value, or the strings and numbers in it if it is abridged JSON.
func scalars(value string) (found []string) {
	if !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, "[") {
		return []string{value}
	}
	for _, m := range jsonValue.FindAllStringSubmatch(value, -1) {
		if text := m[1] + m[2]; m[3] == "" && text != "TCP" {
			found = append(found, text)
		}
	}
	return found
}

// gained returns the scalars that only the second value has.
func gained(before, after string) []string {
	had := scalars(before)
	return filter(scalars(after), func(s string) bool { return !slices.Contains(had, s) })
}

func (c *cause) text() string { return c.Cause + "\n" + strings.Join(c.Evidence, "\n") }

func namesObject(_ *inquiry, c *cause, change historyapi.Change) bool {
	if o := change.Object; o.Kind == c.Object.Kind {
		return o.Name == c.Object.Name
	} else if o.GroupResource().String() == policyBindings {
		return strings.Contains(c.text(), "binding '"+o.Name+"'")
	}
	kind, text := strings.ToLower(change.Object.Kind), strings.ToLower(strings.ReplaceAll(c.Cause, `"`, ""))
	return slices.ContainsFunc([]string{" ", "/", " " + change.Object.Namespace + "/"}, func(between string) bool { return mentions(text, kind+between+change.Object.Name) })
}

func namesNewValue(c *cause, f historyapi.Field) bool {
	return slices.ContainsFunc(gained(f.Old, f.New), func(value string) bool { return mentions(c.Cause, value) })
}

func namesOldValue(c *cause, f historyapi.Field) bool {
	return namesNewValue(c, historyapi.Field{Old: f.New, New: f.Old})
}

func refersToObject(c *cause, f historyapi.Field) bool {
	return refersToKind(c, f) && slices.Contains(gained(f.Old, f.New), c.Object.Name)
}

var referenceField = regexp.MustCompile(`(?i)[."](?:imagePull)?(configMap|secret|persistentVolumeClaim)(?:s|Ref|KeyRef)?(?:[.\[]|":)`)

// refersToKind reports whether a field has gained a reference to an object of the finding's kind.
func refersToKind(c *cause, f historyapi.Field) bool {
	count := func(text string) int {
		return len(filter(referenceField.FindAllStringSubmatch(text, -1), func(m []string) bool { return strings.EqualFold(m[1], c.Object.Kind) }))
	}
	return count(f.Path) > 0 || count(f.New) > count(f.Old)
}

// missingKeys returns the part of a finding that lists them.
func missingKeys(c *cause) string {
	_, keys, _ := strings.Cut(c.Cause, " has no key ")
	return keys
}

func refersToKey(c *cause, f historyapi.Field) bool {
	return refersToKind(c, f) && (f.New == c.Object.Name || slices.ContainsFunc(gained(f.Old, f.New), func(key string) bool { return mentions(missingKeys(c), key) }))
}

func removesKey(c *cause, f historyapi.Field) bool {
	_, key, _ := strings.Cut(f.Path, ".")
	return f.New == "" && mentions(missingKeys(c), key)
}

// namesKey looks for the last element of the path, such as cpu.
func namesKey(c *cause, f historyapi.Field) bool {
	return strings.Contains(c.text(), f.Path[strings.LastIndexByte(f.Path, '.')+1:])
}

func namesOldLabel(c *cause, f historyapi.Field) bool {
	return f.Old != "" && mentions(c.text(), strings.TrimPrefix(f.Path, "metadata.labels.")+"="+f.Old)
}

func addsTaint(c *cause, f historyapi.Field) bool {
	return slices.ContainsFunc(gained(f.Old, f.New), func(s string) bool { return !strings.HasPrefix(s, "No") && mentions(c.text(), s) })
}

// rises and falls compare quantities. A new request rises, and a new limit falls.
func rises(_ *cause, f historyapi.Field) bool { return f.Old == "" || compareQuantities(f) > 0 }
func falls(_ *cause, f historyapi.Field) bool { return f.Old == "" || compareQuantities(f) < 0 }

func compareQuantities(f historyapi.Field) int {
	before, err := quantity.ParseQuantity(f.Old)
	after, err2 := quantity.ParseQuantity(f.New)
	if cmp.Or(err, err2) != nil {
		return 0
	}
	return after.Cmp(before)
}

func both(a, b func(*cause, historyapi.Field) bool) func(*cause, historyapi.Field) bool {
	return func(c *cause, f historyapi.Field) bool { return a(c, f) && b(c, f) }
}

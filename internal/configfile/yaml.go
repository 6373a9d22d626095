package configfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Parse returns the root nodes of the YAML documents in text, except those that are empty.
func Parse(text []byte) ([]*yaml.Node, error) {
	if err := CheckUTF8(text); err != nil {
		return nil, err
	}
	var roots []*yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, Explain(text, err)
		}
		if root := document.Content[0]; root.Tag != "!!null" {
			roots = append(roots, root)
		}
	}
}

// pasteDamage is what editors and web pages do to YAML. It is hard to see, and the parser's errors
// do not name it.
var pasteDamage = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^[ -]*\t\s*[^\s#]`), "is indented with a tab: use spaces"},
	{regexp.MustCompile(`^[^#]*[` + nonBreakingSpaces + `]`), errNonBreakingSpace.Error()},
	{regexp.MustCompile(`^ *\t\s*(#|$)`), "starts with a tab: delete it"},
	{regexp.MustCompile("^ *(```|~~~)"), "is a Markdown fence: delete it"},
}

const nonBreakingSpaces = "\u00a0\u2007\u202f"

var errNonBreakingSpace = errors.New("has a non-breaking space: replace it with an ordinary one")

// Explain adds the likely cause to an error about text. Damaged text may still be valid YAML, with
// another meaning.
func Explain(text []byte, err error) error {
	if errors.Is(err, errNonBreakingSpace) {
		return err
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		for _, damage := range pasteDamage {
			if damage.pattern.Match(line) {
				return fmt.Errorf("%w; line %d %s", err, i+1, damage.advice)
			}
		}
	}
	return err
}

// checker compares YAML with the Go type that it is decoded into. Kubernetes' decoders convert YAML
// to JSON first, so their errors have no line numbers.
type checker struct {
	ignored []error // parts of the text that the decoder skips
	invalid []error // values that the decoder rejects
}

// checkDocuments checks the first document. The decoder reads no other.
func checkDocuments(roots []*yaml.Node, t reflect.Type) (ignored []error, err error) {
	var c checker
	c.check(roots[0], "the file", t)
	for _, root := range roots[1:] {
		c.ignored = append(c.ignored, fmt.Errorf("line %d: only the first YAML document counts: merge this one into it", root.Line))
	}
	return c.ignored, errors.Join(c.invalid...)
}

func (c *checker) check(n *yaml.Node, name string, t reflect.Type) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	// An alias is checked at its anchor, and a type with its own decoder has its own syntax.
	if n.Kind == yaml.AliasNode || n.Tag == "!!null" || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return
	}
	expect := func(ok bool, what string) bool {
		if !ok {
			c.invalid = append(c.invalid, fmt.Errorf("line %d: %s must be %s", n.Line, name, what))
		}
		return ok
	}
	switch {
	case t.Kind() == reflect.Struct:
		if expect(n.Kind == yaml.MappingNode, "a mapping, with lines of the form `key: value`") {
			c.checkFields(n, jsonFields(t))
		}
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		if expect(n.Kind == yaml.SequenceNode, "a list, such as [a, b]") {
			for _, item := range n.Content {
				c.check(item, "an item of "+name, t.Elem())
			}
		}
	case t.Kind() == reflect.String:
		expect(n.Kind == yaml.ScalarNode && !slices.Contains([]string{"!!int", "!!float", "!!bool"}, n.Tag), "a string: put it in quotes")
	case t.Kind() == reflect.Bool:
		_, spelled := booleans[strings.ToLower(n.Value)]
		expect(n.Tag == "!!bool" || spelled && n.Style == 0, "true or false, without quotes")
	}
}

func (c *checker) checkFields(mapping *yaml.Node, fields map[string]reflect.Type) {
	seen := map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := pair[0], pair[1]
		switch t := fields[key.Value]; {
		case key.Tag == "!!merge":
		case t == nil:
			known := slices.Sorted(maps.Keys(fields))
			c.ignored = append(c.ignored, UnknownKey(key, known, "the keys here are "+strings.Join(known, ", ")))
		case seen[key.Value] != 0:
			c.ignored = append(c.ignored, fmt.Errorf("line %d: %s is set again in line %d", seen[key.Value], key.Value, key.Line))
			fallthrough
		default:
			seen[key.Value] = key.Line
			c.check(value, key.Value, t)
		}
	}
}

// jsonFields returns the fields of a struct by their JSON names, including the inlined ones.
func jsonFields(t reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for f := range t.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			fields[name] = f.Type
		} else if f.Anonymous {
			maps.Copy(fields, jsonFields(f.Type))
		}
	}
	return fields
}

// child returns the value of a key in a mapping, or the item of a list by its index, or nil.
func child(n *yaml.Node, name string) *yaml.Node {
	for i, item := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == name || n.Kind == yaml.SequenceNode && strconv.Itoa(i) == name {
			return item
		}
	}
	return nil
}

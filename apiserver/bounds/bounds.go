// Package bounds rejects request bodies that are small but expensive to decode, before they reach a
// decoder.
//
// A size limit is not enough: "{}," decodes to a struct of half a kilobyte, a YAML alias expands to
// a copy of its anchor, and the quantity 1e-999999999 has a billion digits. [JSON], [Protobuf] and
// [YAML] each scan a body once. Where possible they leave syntax errors to the decoder. Their
// errors can be returned to the client as they are.
package bounds

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"

	yamltree "go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protowire"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/yaml"
)

const (
	maxDepth    = 128     // nesting of lists and objects
	maxEntries  = 20_000  // per list or object
	maxValues   = 250_000 // per body
	maxExpanded = 8 << 20 // bytes of YAML after alias expansion

	maxQuantity = 100 // characters
	maxExponent = 3   // digits

	// maxMerged limits the lists in a strategic merge, which takes time quadratic in their length.
	maxMerged = 3_000
)

func tooLarge(format string, limit int) error {
	return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf(format, limit))
}

// valueCounter counts the values in a body.
type valueCounter int

// count counts one value, the nth of its list or object, and checks the limits.
func (t *valueCounter) count(depth, nth int) error {
	switch *t++; {
	case depth > maxDepth:
		return tooLarge("nested deeper than %d levels", maxDepth)
	case nth > maxEntries:
		return tooLarge("a list or map has more than %d entries", maxEntries)
	case *t > maxValues:
		return tooLarge("more than %d values", maxValues)
	}
	return nil
}

func checkQuantity(text []byte) error {
	exponent := 0
	if at := bytes.IndexAny(text, "eE"); at >= 0 {
		digits := bytes.TrimLeft(text[at+1:], "+-0")
		exponent = len(digits) - len(bytes.TrimLeft(digits, "0123456789"))
	}
	if len(text) > maxQuantity || exponent > maxExponent {
		return apierrors.NewBadRequest(fmt.Sprintf("the quantity %.30s is out of range", text))
	}
	return nil
}

// JSON checks a document that will be decoded into, or merged with, a value of into's type. into
// may be nil.
func JSON(data []byte, into any) error {
	type level struct {
		*layout
		object  bool
		entries int
	}
	var values valueCounter
	open := make([]level, 1, 16)
	next, key := layoutOf(into), false // describe the next token
	for len(data) > 0 {
		var err error
		size, top := 1, &open[len(open)-1]
		switch data[0] {
		case ':', ' ', '\n', '\t', '\r':
		case '}', ']':
			open = open[:max(1, len(open)-1)]
		case '{', '[':
			open = append(open, level{layout: next, object: data[0] == '{'})
			top = &open[len(open)-1]
			fallthrough
		case ',':
			top.entries++
			next, key = top.layout, top.object
			err = values.count(len(open)-1, top.entries)
		default:
			if size = tokenSize(data); key {
				next, key = top.named(data[:size]), false
			} else if next == quantity {
				err = checkQuantity(data[:size])
			}
		}
		if err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}

// tokenSize returns the length of the string, number or literal at the start of data.
func tokenSize(data []byte) int {
	if data[0] != '"' {
		if end := bytes.IndexAny(data, ",]}"); end > 0 {
			return len(bytes.TrimRight(data[:end], " \n\t\r"))
		}
		return len(data)
	}
	for i := 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(data)
}

// Protobuf checks a message that is to be decoded into a value of into's type.
func Protobuf(message []byte, into any) error {
	return new(valueCounter).message(message, layoutOf(into), 1)
}

func (t *valueCounter) message(data []byte, l *layout, depth int) error {
	for nth := 1; len(data) > 0; nth++ {
		number, wire, size := protowire.ConsumeField(data)
		if size < 0 { // the decoder is more lenient and would continue unchecked
			return apierrors.NewBadRequest("malformed protobuf: " + protowire.ParseError(size).Error())
		}
		err := t.count(depth, nth)
		if inner := l.numbered(number); err == nil && wire == protowire.BytesType && (inner != nil || l == quantity) {
			_, _, tag := protowire.ConsumeTag(data)
			if value, _ := protowire.ConsumeBytes(data[tag:]); l == quantity {
				err = checkQuantity(value)
			} else {
				err = t.message(value, inner, depth+1)
			}
		}
		if err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}

// YAML converts a document to JSON, unless its aliases expand to too much. The caller must still
// check the JSON. Syntax errors come from the YAML library.
func YAML(data []byte) ([]byte, error) {
	if bytes.IndexByte(data, '&') >= 0 && bytes.IndexByte(data, '*') >= 0 && !json.Valid(data) {
		var root yamltree.Node
		if err := yamltree.Unmarshal(data, &root); err != nil {
			return nil, err
		}
		if expand(&root, 0, maxExpanded) < 0 {
			return nil, tooLarge("YAML aliases expand to more than %d bytes", maxExpanded)
		}
	}
	return yaml.YAMLToJSON(data)
}

// expand subtracts the expanded size of a node from budget. The result is negative if the budget is
// exceeded.
func expand(n *yamltree.Node, depth, budget int) int {
	if n.Alias != nil {
		n = n.Alias
	}
	budget -= len(n.Value) + depth // counting indentation also stops a recursive alias
	for i := 0; i < len(n.Content) && budget >= 0; i++ {
		budget = expand(n.Content[i], depth+1, budget)
	}
	return budget
}

// Merge limits the cost of a strategic merge patch. The lists in the patch, and the object's lists
// with the same names, may together cost as much as one list of maxMerged items.
func Merge(object, patch map[string]any) error {
	cost, named := 0, map[string]bool{}
	eachList(patch, "", func(name string, items int) {
		named[path.Base(name)] = true // directives are "$setElementOrder/name"
		cost += items * items
	})
	eachList(object, "", func(name string, items int) {
		if named[name] {
			cost += items * items
		}
	})
	if cost > maxMerged*maxMerged {
		return tooLarge("a strategic merge patch is for lists of up to %d items; use a merge patch or an update", maxMerged)
	}
	return nil
}

func eachList(value any, name string, visit func(name string, items int)) {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			eachList(inner, key, visit)
		}
	case []any:
		visit(name, len(v))
		for _, item := range v {
			eachList(item, name, visit)
		}
	}
}

package filter

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Each step of a path decodes a part of the line again, hence the limits.
const (
	maxConditions = 8
	maxPathDepth  = 8
)

// conditions are the parsed Query.Fields.
type conditions []condition

type condition struct {
	path, value string
	negated     bool
}

func parseFields(fields []string) (list conditions, _ error) {
	if len(fields) > maxConditions {
		return nil, fmt.Errorf("there are more than %d fields", maxConditions)
	}
	for _, field := range fields {
		path, value, ok := strings.Cut(field, "=")
		path, negated := strings.CutSuffix(path, "!")
		if !ok || path == "" {
			return nil, fmt.Errorf("field %q: write PATH=VALUE or PATH!=VALUE", field)
		}
		if strings.Count(path, ".") >= maxPathDepth {
			return nil, fmt.Errorf("field %q: the path has more than %d parts", field, maxPathDepth)
		}
		list = append(list, condition{path, value, negated})
	}
	return list, nil
}

// match reports whether all conditions hold. A line that is no JSON object must have each key in a pair.
func (list conditions) match(line []byte) bool {
	if len(list) == 0 {
		return true
	}
	object := decodeObject(line)
	for _, c := range list {
		value, found := lookUp(object, c.path)
		if object == nil {
			value, found = lookUpPair(string(line), c.path)
		}
		if object == nil && !found || (found && (value == c.value || `"`+value+`"` == c.value)) == c.negated {
			return false
		}
	}
	return true
}

func decodeObject(text []byte) (object map[string]json.RawMessage) {
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) || json.Unmarshal(text, &object) != nil {
		return nil
	}
	return object
}

// lookUp returns a string without its quotes, and any other value as it is written. A dot in the
// path is part of a key or leads into an object.
func lookUp(object map[string]json.RawMessage, path string) (value string, found bool) {
	if raw, ok := object[path]; ok {
		if raw[0] != '"' || json.Unmarshal(raw, &value) != nil {
			value = string(raw)
		}
		return value, true
	}
	for i := 0; i < len(path) && !found && object != nil; i++ {
		if path[i] == '.' {
			value, found = lookUp(decodeObject(object[path[:i]]), path[i+1:])
		}
	}
	return value, found
}

// lookUpPair finds key=value or key="value" among other words. A logfmt parser would reject the
// prefixes and quoted messages that most loggers put before their pairs.
func lookUpPair(line, key string) (value string, found bool) {
	for rest := line; rest != ""; rest = strings.TrimLeft(rest, " \t\r") {
		end, quoted := 0, false
		for ; end < len(rest) && (quoted || !strings.ContainsRune(" \t\r", rune(rest[end]))); end++ {
			if quoted && rest[end] == '\\' && end+1 < len(rest) {
				end++
			} else if rest[end] == '"' && (quoted || end == 0 || rest[end-1] == '=') {
				quoted = !quoted
			}
		}
		if name, value, ok := strings.Cut(strings.TrimSuffix(rest[:end], ","), "="); ok && name == key {
			if unquoted, err := strconv.Unquote(value); err == nil && value[0] == '"' {
				value = unquoted
			}
			return value, true
		}
		rest = rest[end:]
	}
	return "", false
}

// Package envfile parses the files that env.valueFrom.fileKeyRef refers to.
//
// The format is a subset of POSIX shell syntax. Each entry is NAME='value'. The value is literal
// and may span lines. Blank lines and comments, which start with #, are ignored.
package envfile

import (
	"fmt"
	"strings"
)

// Lookup returns the first value of key, or "" if there is none. Errors never quote the file, which
// may hold secrets.
func Lookup(text, key string) (string, error) {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	for rest := text; ; {
		if rest = strings.TrimLeft(rest, " \t\n"); rest == "" {
			return "", nil
		}
		start := len(text) - len(rest)
		invalid := func(problem string) error {
			return fmt.Errorf("line %d: %s", 1+strings.Count(text[:start], "\n"), problem)
		}
		line, next, _ := strings.Cut(rest, "\n")
		name, value, assigned := strings.Cut(line, "=")
		switch {
		case line[0] == '#':
			rest = next
			continue
		case !assigned || name == "" || name != strings.TrimRight(name, " \t"):
			return "", invalid("expected NAME='value'")
		case value != strings.TrimLeft(value, " \t"):
			value = "" // As in a shell, a space after the equals sign ends the assignment.
		case !strings.HasPrefix(value, "'"):
			return "", invalid("the value must be in single quotes")
		default:
			var closed bool
			if value, rest, closed = strings.Cut(rest[len(name)+len("='"):], "'"); !closed {
				return "", invalid("the closing quote is missing")
			}
			line, next, _ = strings.Cut(rest, "\n")
			if line = strings.TrimLeft(line, " \t"); line != "" && line[0] != '#' {
				return "", invalid("only a comment may follow the closing quote")
			}
		}
		if name == key {
			return value, nil
		}
		rest = next
	}
}

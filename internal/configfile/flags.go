package configfile

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// Default is the file that `xebec init` and `xebec join` and their services read.
const Default = "/etc/xebec/config.yaml"

const maxBytes = 1 << 20

// Setting is a key of the file.
type Setting struct {
	Line   int
	Key    string
	Values []string
}

// Apply sets flags from a YAML file whose keys are the flags' names. A scalar is the flag's value as
// written, a list repeats the flag, and a mapping repeats it with key=value. A flag that was given
// on the command line wins over the file, whose setting is then returned as hidden.
//
// Several commands share one file, so keys that are in known but not in flags are skipped; any
// other key is an error. Only the Default file may be missing.
func Apply(path string, flags *pflag.FlagSet, known []string) (hidden []Setting, err error) {
	text, err := Read(path)
	if errors.Is(err, fs.ErrNotExist) && path == Default {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, fmt.Errorf("%s: the file is larger than 1 MiB", path)
	}
	roots, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if hidden, err = apply(roots, flags, known); err != nil {
		return nil, fmt.Errorf("%s: %w", path, Explain(text, err))
	}
	return hidden, nil
}

func apply(roots []*yaml.Node, flags *pflag.FlagSet, known []string) (hidden []Setting, err error) {
	var settings []*yaml.Node // keys and values, in turns
	for _, root := range roots {
		if root.Kind != yaml.MappingNode {
			return nil, fmt.Errorf("line %d: expected lines of the form `flag-name: value`", root.Line)
		}
		settings = append(settings, root.Content...)
	}
	seen := map[string]int{}
	for i := 0; i < len(settings); i += 2 {
		key, value := settings[i], settings[i+1]
		if line, again := seen[key.Value]; again {
			return nil, fmt.Errorf("line %d: %s is already set in line %d: use a list for several values", key.Line, key.Value, line)
		}
		seen[key.Value] = key.Line
		if !slices.Contains(known, key.Value) {
			return nil, UnknownKey(key, known, "the keys are the flags of `xebec init --help`, without the dashes in front")
		}
		if flag := flags.Lookup(key.Value); flag != nil && !flag.Changed {
			if err := set(flags, flag, value); err != nil {
				return nil, fmt.Errorf("line %d: %s: %w", key.Line, key.Value, err)
			}
		} else if values, _ := Values(value); flag != nil && len(values) > 0 { // What is unused may be invalid.
			hidden = append(hidden, Setting{key.Line, key.Value, values})
		}
	}
	return hidden, nil
}

func set(flags *pflag.FlagSet, flag *pflag.Flag, value *yaml.Node) error {
	values, err := Values(value)
	if err != nil {
		return err
	}
	return Set(flags, flag, values)
}

// Set gives a flag the result of Values.
func Set(flags *pflag.FlagSet, flag *pflag.Flag, values []string) error {
	kind := flag.Value.Type()
	repeatable := strings.HasSuffix(kind, "Slice") || strings.HasSuffix(kind, "Array") || strings.HasPrefix(kind, "stringTo")
	if len(values) > 1 && !repeatable {
		return errors.New("takes a single value")
	}
	for _, v := range values {
		if spelled, ok := booleans[strings.ToLower(v)]; ok && kind == "bool" {
			v = spelled
		}
		if err := flags.Set(flag.Name, v); err != nil {
			return err
		}
	}
	return nil
}

// booleans are YAML 1.1's spellings, which people still write.
var booleans = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// Values returns the values that a setting gives to its flag: see Apply.
func Values(n *yaml.Node) ([]string, error) {
	for _, item := range append([]*yaml.Node{n}, n.Content...) {
		if item.Style == 0 && strings.ContainsAny(item.Value, nonBreakingSpaces) { // In quotes it is meant.
			return nil, fmt.Errorf("the value in line %d %w", item.Line, errNonBreakingSpace)
		}
	}
	var values []string
	for _, item := range n.Content {
		if item.Kind != yaml.ScalarNode {
			return nil, errors.New("values cannot be nested or be aliases")
		}
		values = append(values, item.Value)
	}
	switch {
	case n.Kind == yaml.AliasNode:
		return nil, errors.New("aliases are not supported")
	case n.Kind == yaml.ScalarNode && n.Tag != "!!null":
		return []string{n.Value}, nil
	case n.Kind == yaml.MappingNode:
		var pairs []string
		for i := 0; i < len(values); i += 2 {
			pairs = append(pairs, values[i]+"="+values[i+1])
		}
		return pairs, nil
	}
	return values, nil
}

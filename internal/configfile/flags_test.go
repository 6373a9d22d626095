package configfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestApply(t *testing.T) {
	utf16 := "\xff\xfe" + strings.Join(strings.Split("name: a\r\n", ""), "\x00") + "\x00"
	for text, want := range map[string]string{
		"":                                     " [] map[] false",
		"# nothing\n---\n":                     " [] map[] false",
		"\ufeffname: 007\r\nno-node: yes\r\n":  "007 [] map[] true",
		utf16:                                  "a [] map[] false",
		"tls-san: [a, b]\nnode-labels: {x: y}": " [a b] map[x:y] false",
		"name: a\n---\nno-node: true":          "a [] map[] true",
		"backup: /mnt\naddress: ignored":       " [] map[] false",
		"name: a\ntls_sans: b":                 `line 2: unknown key "tls_sans": did you mean "tls-san"?`,
		"nodeLabels: b":                        `did you mean "node-labels"?`,
		"colour: b":                            `unknown key "colour": the keys are`,
		"name: a\nname: b":                     "line 2: name is already set in line 1",
		"name: [a, b]":                         "line 1: name: takes a single value",
		"no-node: perhaps":                     "line 1: no-node: invalid argument",
		"--name=a":                             "line 1: expected lines of the form",
		"tls-san:\n\t- a":                      "line 2",
		"tls-san:\u00a0a":                      "line 1 has a non-breaking space",
		"name: a\n\u00a0no-node: true":         "line 2 has a non-breaking space",
		"tls-san:\n- a\u00a0":                  "line 2 has a non-breaking space",
		"name: 'a\u00a0' # b\u00a0":            "a\u00a0 [] map[] false",
		"tls-san:\n\t - a":                     "line 2 is indented with a tab",
		"  ```yaml\n  name: a":                 "line 1 is a Markdown fence",
		"~~~\nname: a\n~~~":                    "line 1 is a Markdown fence",
		"node-name: a":                         `did you mean "name"?`,
		"node-ip: a":                           `did you mean "address"?`,
		"kubelet-arg: [a=b]":                   "a key of its own",
		strings.Repeat("#", maxBytes+1):        "larger than 1 MiB",
	} {
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		name, sans, labels, noNode := f.String("name", "", ""), f.StringSlice("tls-san", nil, ""), f.StringToString("node-labels", nil, ""), f.Bool("no-node", false, "")
		address := f.String("address", "", "")
		path := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := f.Parse([]string{"--address=given"}); err != nil {
			t.Fatal(err)
		}
		_, err := Apply(path, f, []string{"name", "tls-san", "node-labels", "no-node", "address", "backup", "max-pods"})
		got := fmt.Sprintf("%s %v %v %v", *name, *sans, *labels, *noNode)
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) || *address != "given" {
			t.Errorf("%.50q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

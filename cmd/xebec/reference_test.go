package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

const referenceFile = "../../docs/reference/commands.md"

var rewriteReference = flag.Bool("rewrite-reference", false, "rewrite "+referenceFile)

// TestCommandReference checks that each command has an example, and that docs/reference/commands.md is the
// help of all commands.
func TestCommandReference(t *testing.T) {
	var index, sections strings.Builder
	var walk func(*cobra.Command)
	walk = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			if !c.IsAvailableCommand() {
				continue
			}
			path := c.CommandPath()
			if !c.HasExample() && c.Runnable() {
				t.Errorf("%s has no example", path)
			}
			if !parent.HasParent() {
				fmt.Fprintf(&index, "| [%s](#%s) | %s |\n", c.Name(), strings.ReplaceAll(path, " ", "-"), c.Short)
			}
			if f := c.Flags().Lookup("kubeconfig"); f != nil && f.DefValue != "" {
				f.DefValue = "~/.kube/config" // it depends on the user
			}
			fmt.Fprintf(&sections, "\n## %s\n\n%s\n\n```\n%s\n```\n", path, cmp.Or(c.Long, c.Short+"."), strings.TrimSpace(c.UsageString()))
			walk(c)
		}
	}
	walk(rootCommand())
	want := "<!-- Generated from the commands' help by `make generate`. DO NOT EDIT. -->\n\n# Commands\n\n" +
		"| command | purpose |\n| --- | --- |\n" + index.String() + sections.String()
	if *rewriteReference {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(referenceFile); string(got) != want {
		t.Errorf("%s is out of date (%v): run make generate", referenceFile, err)
	}
}

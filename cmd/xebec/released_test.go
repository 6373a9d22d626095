package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/internal/linux/sudo"
)

// releasedCommandsFile lists the commands and flags of the latest release, which has those of all
// earlier ones.
const releasedCommandsFile = "testdata/released-commands.txt"

var recordRelease = flag.Bool("record-release", false, "rewrite "+releasedCommandsFile+"; only for a new release")

// Scripts and unit files that were written for the last release must still be accepted.
func TestReleasedCommands(t *testing.T) {
	current := describe(rootCommand())
	if *recordRelease {
		if err := os.WriteFile(releasedCommandsFile, []byte(strings.Join(current, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(releasedCommandsFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
		if !slices.Contains(current, line) {
			t.Errorf("removed or changed since the release: %s", line)
		}
	}
}

// describe returns one line for each fact that a user's command line can depend on, for c and all
// commands below it, hidden or not. A compatible change only adds lines.
func describe(c *cobra.Command) []string {
	path := c.CommandPath()
	lines := []string{path}
	if c.Runnable() {
		for count := range 4 {
			if c.ValidateArgs(slices.Repeat([]string{"x"}, count)) == nil {
				lines = append(lines, fmt.Sprintf("%s (runs with %d arguments)", path, count))
			}
		}
	}
	c.InitDefaultVersionFlag()
	describeFlag := func(f *pflag.Flag) {
		value := f.Value.Type()
		if f.NoOptDefVal != "" {
			value = "[" + value + "]" // the flag does not consume the next argument
		}
		lines = append(lines, fmt.Sprintf("%s --%s %s", path, f.Name, value))
		if !slices.Contains(ignoredDefaults(), f.DefValue) {
			lines = append(lines, fmt.Sprintf("%s --%s (default %s)", path, f.Name, f.DefValue))
		}
		if f.Shorthand != "" {
			lines = append(lines, fmt.Sprintf("%s -%s (short for --%s)", path, f.Shorthand, f.Name))
		}
	}
	c.LocalFlags().VisitAll(describeFlag)
	c.InheritedFlags().VisitAll(describeFlag)
	for _, sub := range c.Commands() {
		lines = append(lines, describe(sub)...)
	}
	return lines
}

// ignoredDefaults are the values that mean "not set", and those that depend on the host.
func ignoredDefaults() []string {
	hostname, _ := os.Hostname()
	return []string{"", "[]", "0", "0s", "false", hostname, sudo.Kubeconfig()}
}

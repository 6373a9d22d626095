// Package flaggroup lists a command's flags under headings in its help.
//
// Unlike the NamedFlagSets of k8s.io/component-base, it keeps the command's examples and
// subcommands in the help, and leaves the help of the subcommands as it is.
package flaggroup

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Group is a heading and the flags below it.
type Group struct {
	Title  string // "TLS" is printed as "TLS flags:"
	Define func(*pflag.FlagSet)
}

// Add defines the flags of the groups on c, and makes its help list them in that order. Flags that
// belong to no group follow under "Other flags". Call it once for a command.
func Add(c *cobra.Command, groups ...Group) {
	var sets []*pflag.FlagSet
	for _, group := range groups {
		set := newSet(group.Title)
		group.Define(set)
		c.Flags().AddFlagSet(set)
		sets = append(sets, set)
	}
	c.SetUsageFunc(func(asked *cobra.Command) error {
		if asked != c { // subcommands inherit this function
			return new(cobra.Command).UsageFunc()(asked)
		}
		_, err := fmt.Fprint(c.OutOrStderr(), usage(c, sets))
		return err
	})
}

func newSet(title string) *pflag.FlagSet {
	set := pflag.NewFlagSet(title, pflag.ContinueOnError)
	set.SortFlags = false
	return set
}

func usage(c *cobra.Command, sets []*pflag.FlagSet) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Usage:\n  %s\n", c.UseLine())
	if c.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "  %s [command]\n", c.CommandPath())
	}
	if c.HasExample() {
		fmt.Fprintf(&text, "\nExamples:\n%s\n", c.Example)
	}
	if c.HasAvailableSubCommands() {
		text.WriteString("\nAvailable Commands:\n")
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			fmt.Fprintf(&text, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	for _, set := range append(sets, ungrouped(c, sets)) {
		if set.HasAvailableFlags() {
			fmt.Fprintf(&text, "\n%s flags:\n%s", set.Name(), set.FlagUsages())
		}
	}
	return text.String()
}

func ungrouped(c *cobra.Command, sets []*pflag.FlagSet) *pflag.FlagSet {
	other := newSet("Other")
	c.Flags().VisitAll(func(flag *pflag.Flag) {
		for _, set := range sets {
			if set.Lookup(flag.Name) != nil {
				return
			}
		}
		other.AddFlag(flag)
	})
	return other
}

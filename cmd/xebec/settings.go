//go:build linux && !client

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// hiddenSettings is the annotation of --config in which withConfigFile leaves its warnings.
const hiddenSettings = "hidden-settings"

// withConfigFile returns `server` or `node` with the flags --config, --default and --check.
func withConfigFile(service func() *cobra.Command) *cobra.Command {
	c := service()
	path := c.Flags().String("config", "", "YAML file with settings; its keys are the names of flags, and the command line takes precedence")
	defaults := c.Flags().StringArray("default", nil, "NAME=VALUE for a flag that neither the command line nor --config sets; can be repeated")
	c.Flags().Bool("check", false, "only check the settings, and print those of --config that the command line hides")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if *path != "" {
			hidden, err := configfile.Apply(*path, c.Flags(), flagNames(serverCommand(), nodeCommand(), joinCommand()))
			if err != nil {
				return err
			}
			c.Flag("config").Annotations = map[string][]string{hiddenSettings: describeHidden(*path, hidden, c.Flags(), withForms(service()).Flags())}
		}
		for _, setting := range *defaults {
			if name, value, _ := strings.Cut(setting, "="); !c.Flags().Changed(name) {
				if err := c.Flags().Set(name, value); err != nil {
					return fmt.Errorf("--default: %w", err)
				}
			}
		}
		return nil
	}
	return c
}

// describeHidden returns a warning for each setting that differs from the flag in use. It parses
// them into scratch to compare. Values are left out, because they may hold passwords.
func describeHidden(path string, hidden []configfile.Setting, inUse, scratch *pflag.FlagSet) (warnings []string) {
	for _, s := range hidden {
		flag := scratch.Lookup(s.Key)
		err := configfile.Set(scratch, flag, s.Values)
		wanted, used := flag.Value.String(), inUse.Lookup(s.Key).Value.String()
		isRange := s.Key == "cluster-cidr" || s.Key == "service-cluster-ip-range"
		if ranges, err := dualstack.ParseRanges(wanted); isRange && err == nil { // Init masks them, and may add a family.
			wanted = dualstack.Ranges{ranges[0].Masked(), ranges[1].Masked()}.String()
		}
		if err == nil && (wanted == used || isRange && strings.HasPrefix(used, wanted+",")) {
			continue
		}
		advice := "delete the key, or run `xebec init` or `xebec join` again with --unset " + s.Key
		if isRange || s.Key == "name" || s.Key == "cluster-domain" || slices.Contains(managedFlags, s.Key) {
			advice = "delete the key, since this is chosen when a host is set up"
		}
		warnings = append(warnings, fmt.Sprintf("%s: line %d: %s is hidden by the flag --%[3]s: %s", path, s.Line, s.Key, advice))
	}
	return warnings
}

// settingsOf returns the warnings of withConfigFile, and whether --check is set. Then it prints them.
func settingsOf(c *cobra.Command) (warnings []string, checkOnly bool) {
	if config := c.Flag("config"); config != nil {
		warnings = config.Annotations[hiddenSettings]
	}
	if checkOnly, _ = c.Flags().GetBool("check"); checkOnly {
		for _, w := range warnings {
			fmt.Fprintln(c.OutOrStdout(), "warning:", w)
		}
	}
	return warnings, checkOnly
}

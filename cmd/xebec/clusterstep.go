//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/configfile"
)

func clusterStepCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "step",
		Short:  "Carry out one step of xebec cluster apply on this host",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return bootstrap.ServeApplyStep(c.Context(), parseHostFlags, c.InOrStdin(), c.OutOrStdout())
		},
	}
}

func newHostFlags() (*hostFlags, *pflag.FlagSet) {
	h, f := &hostFlags{}, pflag.NewFlagSet("init", pflag.ContinueOnError)
	h.add(f)
	f.VisitAll(acceptForms)
	return h, f
}

func parseHostFlags(args []string) (bootstrap.HostConfig, error) {
	h, f := newHostFlags()
	if err := f.Parse(args); err != nil {
		return bootstrap.HostConfig{}, err
	}
	return h.complete(f)
}

// checkSetting checks the values of a flag of `init`, and reports which services get it.
func checkSetting(name string, values []string) (master, node bool, err error) {
	h, f := newHostFlags()
	if err = configfile.Set(f, f.Lookup(name), values); err == nil {
		err = h.parseAddresses()
	}
	return h.server.Lookup(name) != nil, h.node.Lookup(name) != nil, err
}

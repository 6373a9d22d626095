package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

// listItems converts the items of list flags, by the flag's name.
var listItems = map[string]func(string) string{
	"tls-san": input.Host, "insecure-registry": input.Authority, "masters": withAPIPort, "address": withAPIPort,
	"join": input.URL, "endpoints": input.URL, "etcd-servers": input.URL, "peer-urls": input.URL, "initial-advertise-peer-urls": input.URL,
}

func withAPIPort(address string) string { return input.HostPort(address, hostport.API) }

// acceptForms makes a flag take the forms of package input. `init` and `join` remember the converted
// value, which the release that a rollback returns to can read too.
func acceptForms(f *pflag.Flag) {
	trim := input.Each(strings.TrimSpace)
	switch kind := f.Value.Type(); {
	case kind == "duration":
		input.Convert(f, input.Days)
	case kind == "stringSlice" && listItems[f.Name] != nil:
		input.Convert(f, input.Each(listItems[f.Name]))
	case strings.HasSuffix(kind, "Slice"), f.Name == "ip-families":
		input.Convert(f, trim)
	case kind == "ip", f.Name == "bind-address", f.Name == "cluster-dns":
		input.Convert(f, input.Host)
	case f.Name == "initial-cluster":
		input.Convert(f, input.Each(input.URL))
	case kind == "stringToString":
		input.Convert(f, func(text string) string {
			if strings.Count(text, "=") == 1 { // one pair, whose value may have commas
				return text
			}
			return trim(text)
		})
	}
}

// withForms applies acceptForms to a command and all below it.
func withForms(c *cobra.Command) *cobra.Command {
	c.Flags().VisitAll(acceptForms)
	c.PersistentFlags().VisitAll(acceptForms)
	for _, sub := range c.Commands() {
		withForms(sub)
	}
	return c
}

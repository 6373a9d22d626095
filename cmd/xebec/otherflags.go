//go:build linux && !client

package main

import (
	"fmt"

	"github.com/spf13/pflag"
)

// otherFlag is a flag of kube-apiserver that Xebec ignores or does not support.
type otherFlag struct {
	name     string
	boolean  bool   // may be given without a value
	harmless string // the value that matches Xebec's behavior; "*": every value
	why      string
}

func (o *otherFlag) add(set *pflag.FlagSet) {
	set.String(o.name, "", o.why)
	flag := set.Lookup(o.name)
	flag.Hidden = true
	if o.boolean {
		flag.NoOptDefVal = "true"
	}
}

// checkOtherFlags rejects the unsupported values, and returns warnings about the ignored ones.
func checkOtherFlags(set *pflag.FlagSet, list []otherFlag) (notes []string, err error) {
	for _, other := range list {
		flag := set.Lookup(other.name)
		switch value := flag.Value.String(); {
		case !flag.Changed || value == other.harmless:
		case other.harmless == "*":
			notes = append(notes, fmt.Sprintf("--%s has no effect: %s", other.name, other.why))
		default:
			return nil, fmt.Errorf("--%s %s is not supported: %s", other.name, value, other.why)
		}
	}
	return notes, nil
}

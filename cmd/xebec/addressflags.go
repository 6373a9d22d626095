//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/input"
)

const (
	pairUsage     = ", or one of each IP family separated by a comma"
	familiesUsage = "IP families of pods and Services: ipv4, ipv6, or both separated by a comma, the primary one first"
)

// errNoValue is for a flag that was set to the empty string.
var errNoValue = errors.New("the value is empty")

func parseRanges(flag, text string, primary, secondary *netip.Prefix) error {
	ranges, err := dualstack.ParseRanges(text)
	if text == "" {
		err = errNoValue
	}
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	*primary, *secondary = ranges[0].Masked(), ranges[1].Masked()
	return nil
}

func parseAddresses(flag, text string, primary, secondary *netip.Addr) error {
	addresses, err := dualstack.ParseAddresses(input.Each(input.Host)(text))
	if err == nil && !addresses[0].IsValid() {
		err = errNoValue
	}
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	*primary, *secondary = addresses[0], addresses[1]
	return nil
}

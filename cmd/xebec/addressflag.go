//go:build linux && !client

package main

import "net/netip"

const apiAddressUsage = "floating IP address of the API, which one ready master holds: a free one in the masters' subnet"

// addressValue is a flag with an optional IP address.
type addressValue struct{ *netip.Addr }

func (v addressValue) Set(text string) error { return v.UnmarshalText([]byte(text)) }
func (v addressValue) Type() string          { return "ip" }

func (v addressValue) String() string { return string(v.AppendTo(nil)) }

// Package dualstack holds settings that have at most one value for each IP family.
//
// [Ranges] and [Addresses] are comparable pairs. The first value is of the primary family, and the
// second is zero unless there are two. Their text form is that of Kubernetes' flags, such as
// "10.244.0.0/16,fd00:10:244::/48", so a single value reads and prints as it does on its own.
package dualstack

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// Family is an IP version. Its values are those of the Kubernetes API.
type Family string

// The families.
const (
	IPv4 Family = "IPv4"
	IPv6 Family = "IPv6"
)

// FamilyOf returns the family of an address, or "" for the zero Addr.
func FamilyOf(a netip.Addr) Family {
	switch {
	case a.Is4():
		return IPv4
	case a.Is6():
		return IPv6
	}
	return ""
}

// ParseFamilies parses "ipv4", "ipv6", or both separated by a comma, in any case. "" gives none.
func ParseFamilies(text string) ([]Family, error) {
	families, ok := map[string][]Family{
		"": nil, "ipv4": {IPv4}, "ipv6": {IPv6}, "ipv4,ipv6": {IPv4, IPv6}, "ipv6,ipv4": {IPv6, IPv4},
	}[strings.ToLower(text)]
	if !ok {
		return nil, errors.New("use ipv4, ipv6, or both separated by a comma, the primary one first")
	}
	return families, nil
}

// Ranges is a primary and an optional secondary CIDR.
type Ranges [2]netip.Prefix

// ParseRanges parses one CIDR, or one of each family separated by a comma. "" gives the zero value.
func ParseRanges(text string) (Ranges, error) {
	return parse(text, netip.ParsePrefix, netip.Prefix.Addr)
}

// All returns the ranges that are set.
func (r Ranges) All() []netip.Prefix { return valid(r) }

// Of returns the range of a family, or the zero Prefix.
func (r Ranges) Of(f Family) netip.Prefix { return of(r, f, netip.Prefix.Addr) }

// Contains reports whether one of the ranges has the address.
func (r Ranges) Contains(a netip.Addr) bool { return r[0].Contains(a) || r[1].Contains(a) }

// Covers reports whether one of the ranges has all addresses of p.
func (r Ranges) Covers(p netip.Prefix) bool {
	return r.Contains(p.Addr()) && p.Bits() >= r.Of(FamilyOf(p.Addr())).Bits()
}

// Families returns the families of the ranges, in their order.
func (r Ranges) Families() []Family {
	var list []Family
	for _, p := range r.All() {
		list = append(list, FamilyOf(p.Addr()))
	}
	return list
}

// Strings returns the ranges that are set, as text.
func (r Ranges) Strings() []string { return texts(r) }

func (r Ranges) String() string { return strings.Join(r.Strings(), ",") }

// MarshalText implements encoding.TextMarshaler.
func (r Ranges) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Ranges) UnmarshalText(text []byte) (err error) {
	*r, err = ParseRanges(string(text))
	return err
}

// Addresses is a primary and an optional secondary IP address.
type Addresses [2]netip.Addr

// ParseAddresses parses one address, or one of each family separated by a comma. "" gives the zero
// value.
func ParseAddresses(text string) (Addresses, error) { return parse(text, netip.ParseAddr, itself) }

// All returns the addresses that are set.
func (a Addresses) All() []netip.Addr { return valid(a) }

// Of returns the address of a family, or the zero Addr.
func (a Addresses) Of(f Family) netip.Addr { return of(a, f, itself) }

// Strings returns the addresses that are set, as text.
func (a Addresses) Strings() []string { return texts(a) }

func (a Addresses) String() string { return strings.Join(a.Strings(), ",") }

// MarshalText implements encoding.TextMarshaler.
func (a Addresses) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (a *Addresses) UnmarshalText(text []byte) (err error) {
	*a, err = ParseAddresses(string(text))
	return err
}

type value interface {
	IsValid() bool
	String() string
}

func itself(a netip.Addr) netip.Addr { return a }

func parse[T value](text string, parseOne func(string) (T, error), addr func(T) netip.Addr) ([2]T, error) {
	var pair [2]T
	if text == "" {
		return pair, nil
	}
	parts := strings.Split(text, ",")
	if len(parts) > len(pair) {
		return pair, errors.New("more than two values: give one, or one of each IP family")
	}
	for i, part := range parts {
		v, err := parseOne(strings.TrimSpace(part))
		if err != nil {
			return [2]T{}, err
		}
		if a := addr(v); a.Is4In6() || a.Zone() != "" {
			return [2]T{}, fmt.Errorf("%s: IPv4-mapped addresses and zones are not supported", v)
		}
		pair[i] = v
	}
	if family := FamilyOf(addr(pair[0])); family == FamilyOf(addr(pair[1])) {
		return [2]T{}, fmt.Errorf("both values are %s: give one, or one of each IP family", family)
	}
	return pair, nil
}

func valid[T value](pair [2]T) []T {
	var list []T
	for _, v := range pair {
		if v.IsValid() {
			list = append(list, v)
		}
	}
	return list
}

func of[T value](pair [2]T, f Family, addr func(T) netip.Addr) (found T) {
	for _, v := range pair {
		if v.IsValid() && FamilyOf(addr(v)) == f {
			found = v
		}
	}
	return found
}

func texts[T value](pair [2]T) []string {
	var list []string
	for _, v := range valid(pair) {
		list = append(list, v.String())
	}
	return list
}

// FormatFamilies formats families as the value of --ip-families.
func FormatFamilies(families []Family) string {
	var list []string
	for _, f := range families {
		list = append(list, strings.ToLower(string(f)))
	}
	return strings.Join(list, ",")
}

// Gateway returns a node's own address in one of its pod CIDRs: the first.
func Gateway(pods netip.Prefix) netip.Addr { return pods.Masked().Addr().Next() }

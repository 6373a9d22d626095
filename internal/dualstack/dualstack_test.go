package dualstack

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
)

func TestRangesKeepTheirTextForm(t *testing.T) {
	for _, text := range []string{`""`, `"10.244.0.0/16"`, `"fd00::/48"`, `"10.244.0.0/16,fd00::/48"`, `"fd00::/48,10.244.0.0/16"`} {
		var r Ranges
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(r); err != nil || string(got) != text {
			t.Errorf("%s became %s, %v", text, got, err)
		}
		if got, want := r.Of(IPv6).IsValid(), strings.Contains(text, "fd00"); got != want || r.Contains(netip.MustParseAddr("fd00::1")) != want {
			t.Errorf("%s has an IPv6 range: %v, want %v", text, got, want)
		}
	}
}

func TestBadPairsAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1,10.0.0.2":         "both values are IPv4",
		"fd00::1,fd00::2":           "both values are IPv6",
		"10.0.0.1,fd00::1,10.0.0.2": "more than two",
		"10.0.0.1,":                 "unable to parse",
		"::ffff:10.0.0.1":           "IPv4-mapped",
		"fe80::1%eth0":              "zones",
	} {
		if got, err := ParseAddresses(text); err == nil || !strings.Contains(err.Error(), want) || got != (Addresses{}) {
			t.Errorf("%s: got %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

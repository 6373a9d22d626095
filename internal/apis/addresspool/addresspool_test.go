package addresspool

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "[] []",
		"192.0.2.7":                           "[192.0.2.7] []",
		"192.0.2.252/30,\n 2001:db8::/127":    "[192.0.2.252 192.0.2.253 192.0.2.254] [2001:db8::1]",
		"192.0.2.254-192.0.3.1":               "[192.0.2.254 192.0.3.1] []",
		"2001:db8::a-2001:db8::b 192.0.2.1":   "[192.0.2.1] [2001:db8::a 2001:db8::b]",
		"192.0.2.9-192.0.2.8":                 "is not an address",
		"192.0.2.9-20":                        "is not an address",
		"192.0.2.9-2001:db8::1":               "is not an address",
		"192.0.2.240/24":                      "is not an address",
		"::ffff:192.0.2.1":                    "is not an address",
		"2001:db8::1%eth0":                    "is not an address",
		"0.0.0.0/0":                           "no host can have",
		"127.0.0.1":                           "no host can have",
		"fe80::1":                             "no host can have",
		"10.96.3.0/24":                        "overlaps 10.96.0.0/16",
		"192.0.2.1, 10.95.255.250-10.97.0.10": "overlaps 10.96.0.0/16",
	} {
		pool, err := Parse(text, netip.MustParsePrefix("10.96.0.0/16"), netip.Prefix{})
		got := fmt.Sprint(slices.Collect(pool.All("IPv4")), slices.Collect(pool.All("IPv6")))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

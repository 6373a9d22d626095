// Package input converts durations, addresses and lists from the forms that people type and paste to
// those that the standard parsers take. Text that it does not recognize is left for them to reject.
package input

import (
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

var days = regexp.MustCompile(`^([-+]?)(\d+(?:\.\d+)?)d(\d.*)?$`)

// Days converts the days of a duration, such as 1d12h, to hours.
func Days(text string) string {
	m := days.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	n, _ := strconv.ParseFloat(m[2], 64) // An overflow fails below.
	d, err := time.ParseDuration(m[1] + strconv.FormatFloat(24*n, 'f', -1, 64) + "h" + m[3])
	if err != nil {
		return text
	}
	return d.String()
}

// ParseDuration is [time.ParseDuration] with the further unit d, for 24 hours.
func ParseDuration(text string) (time.Duration, error) { return time.ParseDuration(Days(text)) }

// URL removes surrounding spaces and a final slash.
func URL(text string) string { return strings.TrimSuffix(strings.TrimSpace(text), "/") }

var scheme = regexp.MustCompile(`(?i)^https?://`)

// Authority returns HOST or HOST:PORT of an address that may be written as a URL.
func Authority(text string) string { return scheme.ReplaceAllString(URL(text), "") }

// Host is like Authority, but also removes a port and the brackets of an IPv6 address.
func Host(text string) string {
	text = Authority(text)
	host, port, _ := net.SplitHostPort(text) // Both are empty after an error.
	if _, err := strconv.ParseUint(port, 10, 16); err == nil {
		return host
	}
	return strings.Trim(text, "[]")
}

// HostPort is like Authority, but adds a missing port.
func HostPort(text string, port int) string {
	text = Authority(text)
	if _, _, err := net.SplitHostPort(text); err == nil {
		return text
	}
	return net.JoinHostPort(Host(text), strconv.Itoa(port))
}

// Each returns a function that converts the items of a comma-separated list, and drops blank ones.
func Each(convert func(string) string) func(string) string {
	return func(list string) string {
		if strings.Contains(list, `"`) { // Flags read this as CSV, in which an item can have commas.
			return list
		}
		var items []string
		for item := range strings.SplitSeq(list, ",") {
			if strings.TrimSpace(item) != "" {
				items = append(items, convert(item))
			}
		}
		return strings.Join(items, ",")
	}
}

// Convert makes a flag convert each value before it parses it.
func Convert(f *pflag.Flag, convert func(string) string) {
	f.Value, f.DefValue = converted{f.Value, convert}, ShownDefault(f)
}

// ShownDefault hides empty defaults, which pflag recognizes only for its own types.
func ShownDefault(f *pflag.Flag) string {
	if f.DefValue == "[]" || f.DefValue == "0s" {
		return ""
	}
	return f.DefValue
}

type converted struct {
	pflag.Value
	convert func(string) string
}

func (v converted) Set(text string) error { return v.Value.Set(v.convert(text)) }

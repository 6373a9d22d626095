package namespacetest

import (
	"os"
	"testing"
)

// HasIPv6 reports whether new interfaces of this host get IPv6.
func HasIPv6() bool {
	disabled, err := os.ReadFile("/proc/sys/net/ipv6/conf/default/disable_ipv6")
	return err == nil && string(disabled) == "0\n"
}

// NeedIPv6 skips the test on a host without IPv6.
func NeedIPv6(t testing.TB) {
	t.Helper()
	if !HasIPv6() {
		t.Skip("needs IPv6")
	}
}

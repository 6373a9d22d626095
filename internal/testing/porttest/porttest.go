// Package porttest reserves ports for a test, also while nothing listens on them.
//
// A port that was found free and then closed can be taken by any process: packages are tested in
// parallel, and every loopback connection uses a port too. A member that a test restarts could
// otherwise find its port in use.
package porttest

import (
	"net"
	"testing"

	"github.com/xebec-io/xebec/internal/linux/port"
)

// Reserve returns a loopback address that belongs to the test until it ends. Any process that knows
// it can listen there, one at a time. Without a listener, connections are refused.
func Reserve(t testing.TB) string {
	t.Helper()
	address, release, err := port.Reserve()
	if err != nil {
		t.Fatalf("reserve a port: %v", err)
	}
	t.Cleanup(release)
	return address
}

// Listen reserves a port and listens on it. After the listener is closed, ListenAt opens another.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	return ListenAt(t, Reserve(t))
}

// ListenAt listens on an address that the test has reserved.
func ListenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

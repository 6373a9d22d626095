package porttest

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// The holder of an address can listen on it repeatedly, and the port stays reserved in between.
func TestReserve(t *testing.T) {
	address := Reserve(t)
	for range 3 {
		l := ListenAt(t, address)
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		l.Close()
		if conn, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			if err == nil {
				conn.Close()
			}
			t.Errorf("with nobody there: %v", err)
		}
		for range 200 {
			if other := ListenAt(t, "127.0.0.1:0"); other.Addr().String() == address {
				t.Fatal("somebody else got the port")
			} else if err := other.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

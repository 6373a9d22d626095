package socket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

func pair(t *testing.T) (a, b *Conn) {
	l := porttest.Listen(t)
	defer l.Close()
	wrap := func(c net.Conn, err error) *Conn {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return Wrap(c).(*Conn)
	}
	return wrap(net.Dial("tcp", l.Addr().String())), wrap(l.Accept())
}

func TestFullSocket(t *testing.T) {
	a, b := pair(t)
	want := make([]byte, 32<<20)
	rand.Read(want)
	rest, write := want, a.NonBlocking()
	for n := write(rest); n > 0; n = write(rest) {
		rest = rest[n:]
	}
	go func() { a.Write(rest); a.Close() }()
	if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes of %d: %v", len(got), len(want), err)
	}
}

func TestErrors(t *testing.T) {
	a, b := pair(t)
	check := func(read, write error) {
		t.Helper()
		if _, err := a.Read([]byte{0}); !errors.Is(err, read) {
			t.Errorf("read: %v, want %v", err, read)
		}
		if _, err := a.Write([]byte{0}); !errors.Is(err, write) {
			t.Errorf("write: %v, want %v", err, write)
		}
	}
	a.SetDeadline(time.Unix(1, 0))
	check(os.ErrDeadlineExceeded, os.ErrDeadlineExceeded)
	a.SetDeadline(time.Time{})
	b.Conn.(*net.TCPConn).SetLinger(0)
	b.Close()
	check(syscall.ECONNRESET, syscall.EPIPE)
	a.Close()
	check(net.ErrClosed, net.ErrClosed)
}

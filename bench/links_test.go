package bench

import (
	"bytes"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

func TestRelayDelaysBothDirections(t *testing.T) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			io.Copy(conn, conn)
			conn.Close()
		}
	}()
	const delay = 20 * time.Millisecond
	address, stop, err := relay(echo.Addr().String(), delay, new(atomic.Int64))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sent, start := bytes.Repeat([]byte("0123456789"), 100_000), time.Now()
	go conn.Write(sent)
	received := make([]byte, len(sent))
	if _, err := io.ReadFull(conn, received); err != nil || !bytes.Equal(received, sent) || time.Since(start) < 2*delay {
		t.Errorf("after %s: equal is %v, %v", time.Since(start), bytes.Equal(received, sent), err)
	}
}

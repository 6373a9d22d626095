package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"os/exec"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// linkOver returns a link with keepalives, in a synctest bubble.
func linkOver(t *testing.T, conn net.Conn, k kind) *link {
	tr, err := New(Config{ID: 1, Listener: &swallower{}})
	if err != nil {
		t.Fatal(err)
	}
	tr.group = new(errgroup.Group)
	l := tr.newLink(conn, 2, k, true)
	t.Cleanup(l.close)
	return l
}

func TestSilentLinkIsClosedInTime(t *testing.T) {
	for _, k := range []kind{kindMessages, kindCalls, kindSnapshot} {
		bubbletest.Run(t, func(t *testing.T) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far)
			began := time.Now()
			near.SetReadDeadline(began.Add(time.Minute))
			_, err := readFrame(linkOver(t, near, k), nil)
			if took := time.Since(began); err == nil || took < 2*time.Second || took > 5*time.Second {
				t.Errorf("kind %d: %v after %v", k, err, took)
			}
		})
	}
}

func TestSlowLinkStaysOpen(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		near, far := net.Pipe()
		go io.Copy(io.Discard, far)
		go func() {
			for _, b := range endFrame(append(beginFrame(nil), "one byte a second"...)) {
				time.Sleep(time.Second)
				far.Write([]byte{b})
			}
		}()
		if b, err := readFrame(linkOver(t, near, kindMessages), nil); string(b) != "one byte a second" {
			t.Errorf("read %q, %v", b, err)
		}
	})
}

// The receiver of a snapshot neither reads nor responds while it syncs the file.
func TestLinkToBusyMemberStaysOpen(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		near, far := net.Pipe()
		busy := linkOver(t, far, kindSnapshot)
		time.AfterFunc(30*time.Second, func() { writeFrame(busy, []byte("done")) })
		if b, err := readFrame(linkOver(t, near, kindSnapshot), nil); string(b) != "done" {
			t.Errorf("read %q, %v", b, err)
		}
	})
}

// swallower is a listener whose open connections can be made to discard all data and to stay open,
// as behind a proxy that hangs.
type swallower struct {
	net.Listener
	t          *testing.T
	generation atomic.Int64 // connections of earlier generations are dead
}

type swallowedConn struct {
	net.Conn
	dead func() bool
}

func (s *swallower) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(s.t.Context(), func() { conn.Close() })
	born := s.generation.Load()
	return &swallowedConn{conn, func() bool { return s.generation.Load() != born }}, nil
}

func (c *swallowedConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.dead() {
			return n, err
		}
	}
}

func (c *swallowedConn) Write(b []byte) (int, error) {
	if c.dead() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *swallowedConn) Close() error {
	if c.dead() {
		return nil
	}
	return c.Conn.Close()
}

func TestDeadConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	proxy := &swallower{Listener: porttest.Listen(t), t: t}
	a, b := run(t, Config{ID: 1}), runAt(t, proxy, Config{ID: 2})
	exchange(t, a, b)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := a.SendSnapshot(ctx, heartbeat(1, 2, 3), func(io.Writer) error {
		proxy.generation.Add(1)
		if _, err := a.Call(ctx, 2, "echo", nil); !errors.Is(err, ErrBroken) {
			t.Errorf("call on a dead connection: %v", err)
		}
		return nil
	})
	if err == nil || ctx.Err() != nil {
		t.Fatalf("snapshot on a dead connection: %v, %v", err, ctx.Err())
	}
	receive(t, "report of the broken connection", a.broken)
	exchange(t, a, b)
}

// acceptAsOlderVersion accepts a connection without announcing keepalives.
func acceptAsOlderVersion(t *testing.T, l net.Listener) net.Conn {
	t.Helper()
	l.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute))
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := readHello(conn); err != nil {
		t.Fatal(err)
	}
	if err := writeFrame(conn, []byte{byte(accepted)}); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestDeadConnectionToOlderVersionIsReplaced(t *testing.T) {
	t.Parallel()
	if !namespacetest.Isolate(t) {
		return
	}
	command := func(name string, args ...string) {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
	}
	command("ip", "link", "set", "lo", "up")
	older, a := porttest.Listen(t), run(t, Config{ID: 1})
	a.SetPeer(2, []string{older.Addr().String()})
	conn := acceptAsOlderVersion(t, older)
	// The older version never writes. That must not count as silence, and it must get no keepalive.
	for range keepalivesPerTimeout + 2 {
		var header [frameHeader]byte
		if _, err := io.ReadFull(conn, header[:]); err != nil || header != [frameHeader]byte{} {
			t.Fatalf("read %q, %v; want an empty frame", header, err)
		}
	}
	port := strconv.Itoa(conn.RemoteAddr().(*net.TCPAddr).Port)
	command("nft", "add table ip t; add chain ip t in { type filter hook input priority 0; }; add rule ip t in tcp sport "+port+" drop")
	a.Send([]*raftpb.Message{heartbeat(1, 2, 1)})
	receive(t, "report of the broken connection", a.broken)
}

// A frozen member accepts connections, and never responds to the hello.
func TestCancelEndsHandshake(t *testing.T) {
	frozen, a := porttest.Listen(t), run(t, Config{ID: 1})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		if conn, err := frozen.Accept(); err == nil {
			defer conn.Close()
			readHello(conn)
			cancel()
			io.Copy(io.Discard, conn)
		}
	}()
	if _, err := newPeer(a.Transport, 2).connect(ctx, frozen.Addr().String(), kindCalls); !errors.Is(err, context.Canceled) {
		t.Errorf("connect: %v", err)
	}
}

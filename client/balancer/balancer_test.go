package balancer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// patience is for what takes seconds, on a machine that does something else.
const patience = 2 * time.Minute

// master responds to each line on a connection with its own name, unless it hangs.
type master struct {
	net.Listener
	name  string
	hangs atomic.Bool
}

func startMaster(t *testing.T, name string) *master {
	t.Helper()
	l := porttest.Listen(t) // a dead one must not be followed by somebody else
	m := &master{Listener: l, name: name}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for lines := bufio.NewScanner(c); lines.Scan(); {
					if !m.hangs.Load() {
						fmt.Fprintln(c, m.name)
					}
				}
			}()
		}
	}()
	return m
}

func (m *master) addr() string { return m.Listener.Addr().String() }

// start runs a balancer over the masters, whose health check asks the masters themselves.
func start(t *testing.T, masters ...*master) (*Balancer, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	byAddr := map[string]*master{}
	var addrs []string
	for _, m := range masters {
		byAddr[m.addr()] = m
		addrs = append(addrs, m.addr())
	}
	b := New(Config{Listener: l, Backends: addrs, Logger: slog.New(slog.DiscardHandler),
		Check: func(_ context.Context, addr string) error {
			if byAddr[addr].hangs.Load() {
				return errors.New("hangs")
			}
			return nil
		}})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return b, l.Addr().String()
}

// ask sends a line and returns the response.
func ask(c net.Conn) (string, error) {
	if _, err := io.WriteString(c, "who\n"); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return "", err
	}
	return line[:len(line)-1], nil
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// dialBoth returns a connection to each of two masters, by the master's name.
func dialBoth(t *testing.T, addr string) map[string]net.Conn {
	t.Helper()
	conns := map[string]net.Conn{}
	for len(conns) < 2 {
		c := dial(t, addr)
		name, err := ask(c)
		if err != nil {
			t.Fatal(err)
		}
		conns[name] = c
	}
	return conns
}

func TestSpreadsConnections(t *testing.T) {
	_, addr := start(t, startMaster(t, "a"), startMaster(t, "b"), startMaster(t, "c"))
	seen := map[string]int{}
	for range 6 {
		name, err := ask(dial(t, addr))
		if err != nil {
			t.Fatal(err)
		}
		seen[name]++
	}
	if seen["a"] != 2 || seen["b"] != 2 || seen["c"] != 2 {
		t.Errorf("six connections went to %v", seen)
	}
}

func TestNodesPreferDifferentMasters(t *testing.T) {
	first := map[string]int{}
	for range 300 {
		first[New(Config{Backends: []string{"a", "b", "c"}}).candidates()[0]]++
	}
	if len(first) != 3 {
		t.Errorf("the first connections of 300 nodes go to %v", first)
	}
}

func TestDeadMasterIsPassedOver(t *testing.T) {
	a, b := startMaster(t, "a"), startMaster(t, "b")
	a.Listener.Close()
	_, addr := start(t, a, b)
	for range 4 {
		if name, err := ask(dial(t, addr)); err != nil || name != "b" {
			t.Fatalf("got %q, %v", name, err)
		}
	}
}

// A hung master keeps its sockets open, but its clients must still be disconnected.
func TestHangingMasterLosesItsConnections(t *testing.T) {
	a, b := startMaster(t, "a"), startMaster(t, "b")
	balancer, addr := start(t, a, b)
	conns := dialBoth(t, addr)
	a.hangs.Store(true)
	_ = conns["a"].SetReadDeadline(time.Now().Add(patience))
	if _, err := ask(conns["a"]); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection to the hanging master: %v", err)
	}
	if name, err := ask(conns["b"]); err != nil || name != "b" {
		t.Errorf("the other connection: %q, %v", name, err)
	}
	if name, err := ask(dial(t, addr)); err != nil || name != "b" {
		t.Errorf("a new connection: %q, %v", name, err)
	}

	balancer.Set(nil)
	if got := balancer.candidates(); len(got) != 2 {
		t.Errorf("an empty list was taken: %v", got)
	}
}

func TestMasterLeavesTheList(t *testing.T) {
	a, b := startMaster(t, "a"), startMaster(t, "b")
	balancer, addr := start(t, a, b)
	conns := dialBoth(t, addr)
	balancer.Set([]string{a.addr()})
	if name, err := ask(conns["b"]); err != nil || name != "b" {
		t.Errorf("a living master that left the list lost its client: %q, %v", name, err)
	}
	for range 3 {
		if name, err := ask(dial(t, addr)); err != nil || name != "a" {
			t.Errorf("a new connection went to %q, %v", name, err)
		}
	}
	b.hangs.Store(true)
	_ = conns["b"].SetReadDeadline(time.Now().Add(patience))
	if _, err := ask(conns["b"]); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a hanging master still has its client: %v", err)
	}
	if got := balancer.candidates(); len(got) != 1 || got[0] != a.addr() {
		t.Errorf("a dead master that left the list is still tried: %v", got)
	}
}

func TestClosedListenerEndsRun(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = New(Config{Listener: listener}).Run(ctx)
	if !errors.Is(err, net.ErrClosed) || ctx.Err() != nil {
		t.Errorf("Run returned %v, with the context at %v", err, ctx.Err())
	}
}

func TestRefusedConnectionsAreLoggedOnceWithTheirCause(t *testing.T) {
	var log strings.Builder
	m := startMaster(t, "m")
	b := New(Config{Backends: []string{m.addr()}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Admit: func(context.Context, string) error { return errors.New("has lost writes") }})
	for range 3 {
		client, accepted := net.Pipe()
		b.forward(t.Context(), accepted)
		if _, err := ask(client); err == nil {
			t.Error("the connection is open")
		}
	}
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "has lost writes") {
		t.Errorf("the log has:\n%s", got)
	}
}

package switchboard

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// pipes is a listener for in-memory connections.
type pipes struct{ *listener }

func (p pipes) dial(t *testing.T) net.Conn {
	t.Helper()
	client, server := net.Pipe()
	t.Cleanup(func() { client.Close() })
	if err := p.offer(t.Context(), server); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return client
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(s string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), s)
}

func startInMemory(t *testing.T, maxPending int) (*Board, pipes, *logBuffer) {
	port, log := pipes{newListener(&net.UnixAddr{}, "")}, new(logBuffer)
	b := NewBoard(Config{Ports: []Port{{Listener: port}}, Logger: slog.New(slog.NewTextHandler(log, nil))})
	b.maxPending = maxPending
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := b.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return b, port, log
}

func expectRequest(t *testing.T, b *Board, client net.Conn) {
	t.Helper()
	const line = "GET /version HTTP/1.1\n"
	go io.WriteString(client, line)
	conn, err := b.HTTP().Accept()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := bufio.NewReader(conn).ReadString('\n'); got != line {
		t.Errorf("the HTTP server read %q, %v", got, err)
	}
}

// A connection pool connects long before its first request.
func TestSilentClientIsKept(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, port, _ := startInMemory(t, maxPending)
		client := port.dial(t)
		time.Sleep(24 * time.Hour)
		expectRequest(t, b, client)
	})
}

func TestOldestSilentClientIsEvicted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, port, log := startInMemory(t, 2)
		oldest, second, third := port.dial(t), port.dial(t), port.dial(t)
		if _, err := oldest.Read(make([]byte, 1)); err != io.EOF || log.count(errEvicted.Error()) != 1 {
			t.Errorf("the oldest connection: %v; log:\n%s", err, &log.text)
		}
		expectRequest(t, b, second)
		expectRequest(t, b, third)
	})
}

func TestRejectionsAreLoggedOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, port, log := startInMemory(t, maxPending)
		b.HTTP().Close()
		for range 20 {
			for _, first := range []string{"\x16\x03\x01\x02", "GET ", ""} {
				client := port.dial(t)
				io.WriteString(client, first)
				client.Close()
			}
		}
		synctest.Wait()
		if log.count("uses TLS, but this port does not") != 1 || log.count("does not serve HTTP") != 1 || log.count("\n") != 2 {
			t.Errorf("log:\n%s", &log.text)
		}
	})
}

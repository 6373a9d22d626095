package dataplane

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	logInterval   = 50 * time.Millisecond
	maxPendingLog = 1 << 20
)

// accessEntry describes a request or a relayed connection. It has no query, which often holds
// credentials.
type accessEntry struct {
	start                                time.Time
	remote, protocol, method, host, path string
	origin                               table.Origin
	backend                              string
	code                                 int
	bytes                                int64
	err                                  error
}

// accessLog writes JSON lines in batches. If the output is too slow it drops lines, and never delays
// a request.
type accessLog struct {
	out     io.Writer
	format  slog.Handler // writes to the accessLog
	wake    chan struct{}
	dropped atomic.Int64

	mu      sync.Mutex
	pending []byte
}

func newAccessLog(out io.Writer) *accessLog {
	l := &accessLog{out: out, wake: make(chan struct{}, 1)}
	l.format = slog.NewJSONHandler(l, nil)
	return l
}

func (l *accessLog) write(e *accessEntry) {
	if l.out == nil {
		return
	}
	record := slog.NewRecord(e.start, slog.LevelInfo, "access", 0)
	attrs := append(make([]slog.Attr, 0, 13), slog.String("client", e.remote), slog.String("protocol", e.protocol), slog.String("host", e.host))
	if e.method != "" {
		attrs = append(attrs, slog.String("method", e.method), slog.String("path", e.path[:min(len(e.path), 1024)]), slog.Int("status", e.code))
	}
	attrs = append(attrs, slog.Int64("bytes", e.bytes), slog.Int64("microseconds", time.Since(e.start).Microseconds()),
		slog.String("kind", e.origin.Kind), slog.String("namespace", e.origin.Namespace), slog.String("name", e.origin.Name), slog.String("backend", e.backend))
	if e.err != nil {
		attrs = append(attrs, slog.String("err", e.err.Error()))
	}
	record.AddAttrs(attrs...)
	_ = l.format.Handle(context.Background(), record) // Write does not fail
}

// Write queues one line.
func (l *accessLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending)+len(line) > maxPendingLog {
		l.dropped.Add(1)
		return len(line), nil
	}
	if len(l.pending) == 0 {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	l.pending = append(l.pending, line...)
	return len(line), nil
}

func (l *accessLog) run(ctx context.Context) {
	var batch []byte
	for running := true; running; {
		select {
		case <-l.wake:
		case <-ctx.Done():
		}
		running = wait.For(ctx, logInterval)
		l.mu.Lock()
		batch, l.pending = l.pending, batch[:0]
		l.mu.Unlock()
		if len(batch) == 0 {
			continue
		}
		if _, err := l.out.Write(batch); err != nil {
			l.dropped.Add(int64(bytes.Count(batch, []byte{'\n'})))
		}
	}
}

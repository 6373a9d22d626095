// Package logwriter keeps a log destination that hangs, such as a file on a stalled disk or a pipe
// that nobody reads, from stopping the goroutines that log.
package logwriter

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxWait is how long a line waits for the destination.
	maxWait = 100 * time.Millisecond
	// maxQueuedBytes is the backlog at which further lines are dropped.
	maxQueuedBytes = 1 << 20
)

// New returns a logger whose lines a handler from format writes to out.
//
// While out keeps up, a line has been written when the call returns, so none is lost in a crash.
// Once a line has waited for maxWait, lines are queued without waiting until out has caught up.
// The log then says how many were dropped.
func New(out io.Writer, format func(io.Writer) slog.Handler) *slog.Logger {
	return slog.New(format(&writer{out: out, direct: slog.New(format(out))}))
}

type writer struct {
	out    io.Writer
	direct *slog.Logger // only drain uses it

	mu      sync.Mutex // guards the rest
	queue   [][]byte
	bytes   int
	dropped int
	busy    bool // drain is running
}

// Write relies on slog's handlers, which write whole lines, one at a time.
func (w *writer) Write(line []byte) (int, error) {
	if w.enqueue(line) {
		drained := make(chan struct{})
		go func() { w.drain(); close(drained) }()
		select {
		case <-drained:
		case <-time.After(maxWait):
		}
	}
	return len(line), nil
}

// enqueue reports whether the caller must start drain.
func (w *writer) enqueue(line []byte) (start bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes >= maxQueuedBytes {
		w.dropped++
		return false
	}
	w.queue, w.bytes = append(w.queue, bytes.Clone(line)), w.bytes+len(line)
	start, w.busy = !w.busy, true
	return start
}

func (w *writer) drain() {
	for {
		w.mu.Lock()
		lines, dropped := w.queue, w.dropped
		w.queue, w.bytes, w.dropped, w.busy = nil, 0, 0, len(lines) > 0
		w.mu.Unlock()
		if len(lines) == 0 {
			return
		}
		for _, line := range lines {
			_, _ = w.out.Write(line) // there is nowhere to report the error
		}
		if dropped > 0 {
			w.direct.Warn("log: dropped lines while the destination was blocked", "count", dropped)
		}
	}
}

// Package loglimit rate-limits log lines that a retry loop or a remote client can cause.
package loglimit

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// Interval is the minimum time between two lines with the same message and key.
	Interval = 10 * time.Second
	// maxLines bounds the lines per Interval, whatever their keys.
	maxLines = 32
)

// Logger writes the first line of each kind at once, and drops repetitions for Interval. The next
// line reports how many were dropped. It is safe for concurrent use.
type Logger struct {
	log *slog.Logger

	mu      sync.Mutex // guards the rest
	written map[kind]time.Time
	dropped int
}

type kind struct{ message, key string }

// New returns a Logger that writes to log.
func New(log *slog.Logger) *Logger {
	return &Logger{log: log, written: map[kind]time.Time{}}
}

// Warn logs a warning, unless one with the same message and key was logged recently. The key, such
// as a peer and an error, is not part of the line.
func (l *Logger) Warn(key, message string, args ...any) {
	l.Log(slog.LevelWarn, key, message, args...)
}

// Log is Warn at another level.
func (l *Logger) Log(level slog.Level, key, message string, args ...any) {
	dropped, ok := l.admit(kind{message, key})
	if !ok {
		return
	}
	if dropped > 0 {
		args = append(args, "suppressed", dropped)
	}
	l.log.Log(context.Background(), level, message, args...)
}

func (l *Logger) admit(k kind) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for old, at := range l.written {
		if now.Sub(at) >= Interval {
			delete(l.written, old)
		}
	}
	if _, recent := l.written[k]; recent || len(l.written) >= maxLines {
		l.dropped++
		return 0, false
	}
	l.written[k] = now
	dropped, l.dropped = l.dropped, 0
	return dropped, true
}

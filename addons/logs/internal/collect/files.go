// Package collect puts a node's log files, and the cluster's Events, into the store.
//
// [Files] stores each line once, whatever the moment at which its process dies: the store commits
// lines together with the offsets after them. The files that the kubelet has removed are deleted
// only after that. Package logdir has the layout of the files.
//
// # Example: a rotation
//
// A cursor identifies a file by its head, the first bytes, because its name changes. Here 0.log has
// the head A, and the stored cursor is (A, 900).
//
//  1. The kubelet renames 0.log, and the runtime opens a new 0.log, which gets the head B. The
//     collector finds A under its new name and reads on to (A, 1000). It does not go on to B while
//     the runtime has A open for writing.
//  2. The runtime adds a last line to A and closes it. The collector reads that line and 200 bytes
//     of B, and commits the lines with (B, 200). A crash before the commit leaves (A, 1000) and
//     none of these lines, so the next process repeats the step.
//  3. The kubelet moves A to logdir.Unread. The cursor is past A, so the collector deletes it.
package collect

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

const pollInterval = 400 * time.Millisecond

// Files collects the logs in a pod log directory.
type Files struct {
	Root   string
	Node   string
	Store  *store.Store
	Logger *slog.Logger

	warnings *loglimit.Logger
	cursors  map[string][]byte // as stored; nil: to be loaded, and logs is void
	logs     map[logID]*log
}

// Run collects until ctx ends. After an error it goes on from the stored cursors.
func (f *Files) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		more, err := f.poll()
		if err != nil {
			f.warnings.Warn(err.Error(), "log collection failed, will retry", "err", err)
		}
		if !more || err != nil {
			wait.For(ctx, pollInterval)
		}
	}
	return nil
}

// batch is what has been read and not yet stored.
type batch struct {
	runs    []store.Run
	cursors map[string][]byte
	done    []string
	bytes   int
}

// poll reads a step of every log, so that a busy one does not hold up the others.
func (f *Files) poll() (more bool, err error) {
	if f.warnings == nil {
		f.warnings = loglimit.New(f.Logger)
	}
	if err := f.Store.CheckDisk(); err != nil {
		return false, err
	}
	if f.cursors == nil {
		cursors, err := f.Store.Cursors(cursorPrefix)
		if err != nil {
			return false, err
		}
		f.cursors, f.logs = cursors, map[logID]*log{}
	}
	listed, err := listLogs(f.Root)
	if err != nil {
		return false, err
	}
	b := batch{cursors: map[string][]byte{}}
	present := map[string]bool{}
	for id, files := range listed {
		present[id.cursorName()] = true
		more = f.read(&b, id, files) || more
		if b.bytes >= readBytes {
			if err := f.commit(&b); err != nil {
				return false, err
			}
		}
	}
	for name := range f.cursors {
		if !present[name] {
			b.cursors[name] = nil
		}
	}
	for id := range f.logs {
		if listed[id] == nil {
			delete(f.logs, id)
		}
	}
	return more, f.commit(&b)
}

// read adds a step of one log to the batch. A log that cannot be read affects only itself.
func (f *Files) read(b *batch, id logID, files []logFile) (more bool) {
	l := f.logs[id]
	if l == nil {
		l = &log{id: id}
		_ = json.Unmarshal(f.cursors[id.cursorName()], &l.cursor) // A new log has none.
		f.logs[id] = l
	}
	s, err := l.read(f.Root, files)
	if err != nil {
		delete(f.logs, id)
		f.warnings.Warn(id.owner, "reading a log failed, will retry", "err", err)
		return false
	}
	if s.lost {
		f.warnings.Warn(id.owner, "a log file was deleted or truncated, and its last lines may be missing", "log", id.owner+"/"+id.name)
	}
	if len(s.lines) > 0 {
		if l.stream == nil {
			l.stream = id.stream(f.Root, f.Node)
		}
		b.runs = append(b.runs, store.Run{Stream: l.stream, Entries: s.lines})
	}
	if s.moved {
		b.cursors[id.cursorName()], _ = json.Marshal(l.cursor) // Bytes and numbers always encode.
	}
	b.done, b.bytes = append(b.done, s.done...), b.bytes+s.bytes
	return s.more
}

// commit stores and empties the batch.
func (f *Files) commit(b *batch) error {
	if len(b.cursors) > 0 {
		if err := f.Store.Append(b.runs, b.cursors); err != nil {
			f.cursors = nil
			return err
		}
	}
	for name, value := range b.cursors {
		if f.cursors[name] = value; value == nil {
			delete(f.cursors, name)
		}
	}
	for _, path := range b.done {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			f.warnings.Warn("", "deleting a collected log failed", "err", err)
		}
	}
	*b = batch{cursors: map[string][]byte{}}
	return nil
}

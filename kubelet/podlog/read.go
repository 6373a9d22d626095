// Package podlog reads and rotates the container logs that a runtime writes.
//
// Logs use the CRI format: each line is an entry with a timestamp, a stream, a tag and the text.
// The tag P marks a partial line that continues in the next entry, and F marks a full line.
//
//	2026-10-06T00:17:09.669794202Z stdout F hello
package podlog

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

// Options selects the part of a log to read.
type Options struct {
	Tail       *int64    // number of lines to read from the end
	Since      time.Time // skip entries before this time
	Limit      *int64    // maximum number of bytes to return
	Timestamps bool      // prefix each line with its timestamp
	Stream     string    // "stdout" or "stderr"; empty means both
	Follow     bool      // stream until the container exits
	Previous   bool      // read the previous container instance's log
}

// ErrBadFormat says that a log is not in the CRI's format.
var ErrBadFormat = errors.New("unexpected log format")

const (
	pollInterval = 100 * time.Millisecond
	// maxEntry bounds the size of one entry. The runtime splits long lines into 16 KiB entries.
	maxEntry = 1 << 20
	// timestampFormat is RFC 3339 with exactly nine decimals, so that timestamps line up and sort.
	timestampFormat = "2006-01-02T15:04:05.000000000Z07:00"
)

// Read copies the selected part of the log at path to w. With Follow, it returns once running
// reports false and the log is fully read, and it follows the log across rotations.
func Read(ctx context.Context, path string, o Options, w io.Writer, running func(context.Context) bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { f.Close() }()
	if o.Tail != nil {
		if err := seekTail(f, *o.Tail); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
	}
	left := int64(math.MaxInt64) // entries still to read
	if o.Tail != nil && !o.Follow {
		left = *o.Tail // The container may append more while the tail is read.
	}
	out := &writer{w: w, options: o, lineStart: true}
	entries := bufio.NewReaderSize(f, 64<<10)
	var partial []byte // an entry that is not completely written yet
	for left > 0 {
		line, err := entries.ReadSlice('\n')
		if len(line) > 0 {
			partial = append(partial, line...)
		}
		switch {
		case err == nil:
			if done, err := out.entry(partial); done || err != nil {
				return err
			}
			partial, left = partial[:0], left-1
			continue
		case errors.Is(err, bufio.ErrBufferFull) && len(partial) < maxEntry:
			continue
		case !errors.Is(err, io.EOF):
			return fmt.Errorf("read %s: %w", path, err)
		case !o.Follow:
			return nil
		}

		// This is the end of the file. Check whether the container is running before checking for
		// new data, so that its final output is not lost.
		more := running(ctx)
		if grown(f) {
			continue
		}
		if next := successor(f, path); next != nil {
			// The runtime writes to the old file until it opens the new one, so the old file is now
			// complete. Drain it before switching.
			if grown(f) {
				next.Close()
				continue
			}
			f.Close()
			f = next
			entries.Reset(f)
			continue
		}
		if !more {
			return nil
		}
		if !wait.For(ctx, pollInterval) {
			return nil
		}
	}
	return nil
}

// grown reports whether f has data past the current offset, which is its last known end.
func grown(f *os.File) bool {
	position, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Size() > position
}

// successor opens the file that replaced f in a rotation. It returns nil if there is none.
func successor(f *os.File, path string) *os.File {
	old, err := f.Stat()
	if err != nil {
		return nil
	}
	current, err := os.Stat(path)
	if err != nil || os.SameFile(old, current) {
		return nil
	}
	next, err := os.Open(path)
	if err != nil {
		return nil
	}
	return next
}

// writer filters and formats log entries according to the options.
type writer struct {
	w         io.Writer
	options   Options
	lineStart bool
	written   int64
	valid     bool // an entry has been parsed, so the file is in the right format
}

// entry writes one log entry and reports whether the byte limit has been reached.
func (w *writer) entry(line []byte) (done bool, err error) {
	e, err := parse(line)
	if err != nil && w.valid {
		return false, nil // Skip a damaged entry, as a power cut can leave one.
	}
	if err != nil {
		return false, err
	}
	w.valid = true
	if w.options.Stream != "" && w.options.Stream != e.stream || e.time.Before(w.options.Since) {
		return false, nil
	}
	if w.options.Timestamps && w.lineStart {
		if done, err := w.write([]byte(e.time.Format(timestampFormat) + " ")); done || err != nil {
			return done, err
		}
	}
	w.lineStart = !e.partial
	return w.write(e.text)
}

func (w *writer) write(p []byte) (done bool, err error) {
	if w.options.Limit != nil {
		if left := *w.options.Limit - w.written; int64(len(p)) >= left {
			p, done = p[:max(left, 0)], true
		}
	}
	n, err := w.w.Write(p)
	w.written += int64(n)
	return done, err
}

type entry struct {
	time    time.Time
	stream  string
	partial bool
	text    []byte // includes the newline unless the entry is partial
}

func parse(line []byte) (entry, error) {
	fields := bytes.SplitN(line, []byte(" "), 4)
	if len(fields) != 4 {
		return entry{}, fmt.Errorf("%w: %.100q", ErrBadFormat, line)
	}
	t, err := time.Parse(time.RFC3339Nano, string(fields[0]))
	if err != nil {
		return entry{}, fmt.Errorf("%w: %.100q", ErrBadFormat, line)
	}
	e := entry{time: t, stream: string(fields[1]), text: fields[3]}
	// The field may hold several colon-separated tags. Only the first is used.
	tag, _, _ := bytes.Cut(fields[2], []byte(":"))
	if string(tag) == "P" {
		e.partial = true
		e.text = bytes.TrimSuffix(e.text, []byte("\n"))
	}
	return e, nil
}

// seekTail moves f to the beginning of its last n complete lines. An entry that the runtime is
// still writing does not count.
func seekTail(f *os.File, n int64) error {
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	block := make([]byte, 32<<10)
	for position := end; position > 0; {
		size := min(int64(len(block)), position)
		position -= size
		if _, err := f.ReadAt(block[:size], position); err != nil {
			return err
		}
		for i := size - 1; i >= 0; i-- {
			if block[i] != '\n' {
				continue
			}
			if n--; n < 0 {
				_, err := f.Seek(position+i+1, io.SeekStart)
				return err
			}
		}
	}
	_, err = f.Seek(0, io.SeekStart)
	return err
}

// Tail returns up to max bytes of the text of the last n lines, for a container's termination
// message.
func Tail(path string, n, max int64) (string, error) {
	var b bytes.Buffer
	err := Read(context.Background(), path, Options{Tail: &n}, &b, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	text := b.Bytes()
	if int64(len(text)) > max {
		text = text[int64(len(text))-max:]
	}
	return string(text), err
}

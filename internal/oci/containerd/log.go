package containerd

import (
	"errors"
	"os"
	"strings"
	"sync"
)

// boundedLog is a log file with size-based rotation. A full file is renamed to PATH.1, replacing
// the previous one.
type boundedLog struct {
	path string
	max  int64

	// mu guards the fields below, because stdout and stderr may be written concurrently.
	mu   sync.Mutex
	file *os.File
	size int64
}

func openLog(path string, max int64) (*boundedLog, error) {
	l := &boundedLog{path: path, max: max}
	return l, l.open()
}

func (l *boundedLog) open() error {
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.file, l.size = f, info.Size()
	return nil
}

// Write drops what it cannot write, as on a full disk. An error would close containerd's output, and
// SIGPIPE would kill it.
func (l *boundedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size+int64(len(p)) > l.max && l.size > 0 {
		_ = errors.Join(l.file.Close(), os.Rename(l.path, l.path+".1"), l.open()) // The next write tries again.
	}
	n, _ := l.file.Write(p)
	l.size += int64(n)
	return len(p), nil
}

func (l *boundedLog) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.Close()
}

// lastLines returns the end of a log on one line.
func lastLines(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-3):], " | ")
}

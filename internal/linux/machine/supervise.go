package machine

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/disk"
)

// Supervise keeps a service running on this host, as Init does in a machine, until it gets SIGTERM.
// It records its own process in dir, and returns at once if another supervisor is recorded there.
func Supervise(dir string, service []string, log *slog.Logger) error {
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return err
	}
	_, taken, _ := Find(dir) // An unreadable PID file is replaced.
	if !taken {
		_, err = Record(dir, os.Getpid())
	}
	unlock()
	if taken || err != nil {
		return err
	}
	return supervise(service, log)
}

// LogTail returns the end of the log in dir, but nothing before offset. It is empty if the log
// cannot be read.
func LogTail(dir string, offset int64) string {
	const most = 8 << 10
	f, err := os.Open(filepath.Join(dir, LogFile))
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	if offset > info.Size() {
		offset = 0 // The log was rotated.
	}
	text, _ := io.ReadAll(io.NewSectionReader(f, max(offset, info.Size()-most), most))
	return string(text)
}

package machine

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

const (
	maxLogBytes = 32 << 20
	// logInterval is how often the size of the log is checked.
	logInterval = 30 * time.Second
)

// rotateLog copies the file that out appends to, to PATH.1, and truncates it, once it is larger
// than limit. The service shares the open file, so it cannot be renamed; what is written between
// the copy and the truncation is lost. Output that is not a regular file is left alone.
func rotateLog(out *os.File, limit int64) error {
	if info, err := out.Stat(); err != nil || !info.Mode().IsRegular() || info.Size() <= limit {
		return err
	}
	self := fmt.Sprint("/proc/self/fd/", out.Fd())
	// The file is truncated even if the copy fails, as it does on a full disk.
	return errors.Join(copyLog(self), out.Truncate(0))
}

func copyLog(link string) error {
	path, err := os.Readlink(link)
	if err != nil {
		return err
	}
	from, err := os.Open(link)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(path+".1", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

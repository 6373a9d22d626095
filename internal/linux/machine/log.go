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

// rotateLog rotates out by copy and truncate once it is larger than limit. The copy is PATH.1.
// Renaming would not work, because the service shares the open file. Output written between the
// copy and the truncation is lost. If out is not a regular file, rotateLog does nothing.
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

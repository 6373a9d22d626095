package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	lockFile          = "/run/xebec-remote.lock"
	heartbeatInterval = 10 * time.Second
	maxLockTime       = 24 * time.Hour
	lockedStatus      = 75
)

// holdLock keeps an flock for as long as lines arrive. If the holder is killed, its connection
// closes and the lock is free at once. If its network fails, the lock is free after a minute. The
// short wait at the start covers a holder that has just ended.
const holdLock = `umask 077; command -v flock >/dev/null || { echo "flock is not installed" >&2; exit 1; }
exec 9>>"$1"; tries=0
until flock -n 9; do
	tries=$((tries + 1)); [ $tries -le 3 ] || { cat "$1" >&2; exit 75; }; sleep 1
done
printf '%s\n' "$2" >"$1"; echo locked
while timeout 60 sh -c 'read -r line'; do :; done`

// ErrLocked means that another run holds a host's lock.
var ErrLocked = errors.New("another run is changing this host")

// Lock excludes other runs from the host until ctx ends or the Dialer is closed. purpose is shown to
// them, as in "xebec upgrade". If the lock is lost earlier, lost is called with the cause.
func (h *Host) Lock(ctx context.Context, purpose string, lost func(error)) error {
	workstation, _ := os.Hostname() // only for the message
	holder := fmt.Sprintf("`%s` by %s@%s, process %d, since %s", purpose, localUser().Username, workstation, os.Getpid(), time.Now().UTC().Format(time.RFC3339))
	heartbeats, send := io.Pipe()
	go func() {
		defer send.Close()
		for wait.For(ctx, heartbeatInterval) {
			if _, err := io.WriteString(send, "\n"); err != nil {
				return
			}
		}
	}()
	locked, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		defer heartbeats.Close()
		ended <- h.Run(ctx, Command{
			Args: []string{"/bin/sh", "-c", holdLock, "sh", lockFile, holder}, Timeout: maxLockTime,
			Stdin: heartbeats, Stdout: onWrite(sync.OnceFunc(func() { close(locked) })),
		})
	}()
	select {
	case <-locked:
		go func() {
			if err := <-ended; ctx.Err() == nil {
				lost(errors.Join(errors.New("the lock was lost"), err))
			}
		}()
		return nil
	case err := <-ended:
		if exit, ok := errors.AsType[*ExitError](err); ok && exit.Status == lockedStatus {
			return fmt.Errorf("%w: %s. Its lock ends with it, or a minute after its connection fails", ErrLocked, strings.TrimSpace(exit.Stderr))
		}
		return errors.Join(errors.New("cannot lock "+lockFile), err)
	}
}

// onWrite is a writer that only calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

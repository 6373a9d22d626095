package pool

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// CheckBytes is how much a transfer may write between two checks of the free space.
const CheckBytes = 16 << 20

// CopyState says what the copy of another volume holds. It is zero while that is unknown, and its
// Moment is zero unless the copy can be used.
type CopyState struct {
	Generation string `json:"generation,omitempty"`
	volumeapi.Moment
}

// Listings returns the directory for the listings of what a destination has of this volume.
func (e *Entry) Listings(peer string) string { return filepath.Join(e.dir, "listings-"+peer) }

// Journal returns the path of a copy's unapplied patch.
func (e *Entry) Journal() string { return filepath.Join(e.dir, "journal") }

// SetCopyState durably records a copy's state. With journaled, it is that after applying the journal.
func (e *Entry) SetCopyState(s CopyState, journaled bool) error {
	e.Copy, e.Journaled = s, journaled
	if err := e.save(); err != nil || journaled {
		return err
	}
	return ignoreMissing(os.Remove(e.Journal()))
}

// Commit gives a copy the name of a volume.
func (e *Entry) Commit(name string) error {
	if e.Kind == Image && e.Filesystem == "" {
		// Patches have set the size of a block volume and left holes. Its claim needs it even if
		// there is no room to reserve those.
		if err := os.Truncate(e.Data(), e.Bytes); err != nil {
			return err
		}
		if err := e.pool.allocate(e.Data(), e.Bytes); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	return e.moveTo(filepath.Join(filepath.Dir(e.dir), name))
}

// TemporaryFile returns a file that has no name.
func (p *Pool) TemporaryFile() (*os.File, error) {
	f, err := os.Create(p.temporaryName())
	if err == nil {
		_ = os.Remove(f.Name()) // Otherwise Sweep does.
	}
	return f, err
}

// Limit wraps the writer of a short-lived file, so that it fails before the disk is full.
func (p *Pool) Limit(w io.Writer) io.Writer { return &limited{Writer: w, pool: p} }

type limited struct {
	io.Writer
	pool      *Pool
	unchecked int
}

func (l *limited) Write(b []byte) (int, error) {
	if l.unchecked += len(b); l.unchecked > CheckBytes {
		l.unchecked = 0
		if err := l.pool.checkFree(CheckBytes, "delete snapshots"); err != nil {
			return 0, err
		}
	}
	return l.Writer.Write(b)
}

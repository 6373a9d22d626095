package pool

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/disk"
)

// idFiles returns the two files that have the ID of the pool in dir, from its first volume on.
func idFiles(dir string) (inside, outside string) { return filepath.Join(dir, "id"), dir + ".id" }

// ErrNoDisk is the error of [CheckDisk].
var ErrNoDisk = errors.New("not the disk that has this node's volumes")

// CheckDisk returns an error if the pool in dir is a disk of its own and that is not mounted.
// Without this check, every volume would count as deleted, and new ones would be hidden by the mount.
func CheckDisk(dir string) error {
	inside, outside := idFiles(dir)
	want, err := os.ReadFile(outside)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if have, _ := os.ReadFile(inside); !bytes.Equal(have, want) {
		if filepath.Base(filepath.Dir(dir)) == namedDir { // The bare mount point would become the pool.
			outside = "that directory and " + outside
		}
		return fmt.Errorf("%s is %w: mount that disk there, or delete %s if it is lost", dir, ErrNoDisk, outside)
	}
	return nil
}

// bindToDisk writes the ID if there is none. The disk may have been mounted after Open.
func (p *Pool) bindToDisk() error {
	p.identity.Lock()
	defer p.identity.Unlock()
	inside, outside := idFiles(p.dir)
	if _, err := os.Stat(outside); err == nil {
		return CheckDisk(p.dir)
	}
	id := []byte(rand.Text() + "\n")
	if err := errors.Join(makeDirs(p.dir), disk.ReplaceFile(inside, id, 0o600)); err != nil {
		return err
	}
	return disk.ReplaceFile(outside, id, 0o600)
}

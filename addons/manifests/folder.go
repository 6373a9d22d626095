package manifests

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/apis/manifestapi"
)

const (
	folderPart = "files"
	// slowCopy is how long a file may be open for writing before that is reported.
	slowCopy = 30 * time.Second
)

// folder keeps a master's set equal to its folder. It does not parse the files: the child does.
type folder struct {
	*master
	// seen is the digest of the previous scan.
	seen string
	// closed is the time of the last scan at which no file was open for writing, or of the first scan.
	closed time.Time
}

func (f *folder) sync(ctx context.Context) error {
	previous, writing := f.seen, ""
	f.seen = ""
	files, err := manifestapi.ReadFolder(f.Dir, "", func(location, name string) manifestapi.File {
		if isOpenForWriting(location) {
			writing = location
		}
		return manifestapi.ReadFile(location, name)
	})
	if writing == "" || f.closed.IsZero() {
		f.closed = time.Now()
	} else if time.Since(f.closed) > slowCopy {
		return fmt.Errorf("the folder of manifests is not read while %s is open for writing: end the process that has it open", writing)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("read the folder of manifests: %w", err)
	}
	// A folder without manifests may be a mount point without its disk.
	if writing != "" || !slices.ContainsFunc(files, func(f manifestapi.File) bool { return !f.Held || f.Problem != "" }) {
		return nil
	}
	// A copy or an editor may be at work until two scans agree.
	if f.seen = manifestapi.Digest(files); f.seen != previous {
		return nil
	}
	name := "folder-" + strings.ToLower(f.Name)
	set, err := manifestapi.Get(ctx, f.Dynamic, name)
	if err != nil {
		return err
	}
	if set != nil && set.Spec.Parts[folderPart].Digest == f.seen {
		if len(set.Status.Problems) == 0 {
			return nil
		} else if _, err := set.Load(ctx, f.Typed, folderPart); err == nil { // The problem is not with the Secrets.
			return nil
		}
	}
	if err := manifestapi.Store(ctx, f.Clients, name, map[string][]manifestapi.File{folderPart: files}, f.PruneDelay); err != nil {
		return fmt.Errorf("store the folder of manifests: %w", err)
	}
	f.Logger.Info("manifests: stored the folder", "dir", f.Dir, "files", len(files))
	return nil
}

// isOpenForWriting finds a copy that has stalled, whose first half may be valid YAML. The kernel refuses
// a read lease on such a file. Closing the file ends the lease.
func isOpenForWriting(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	// Network file systems refuse leases for other reasons too.
	var system unix.Statfs_t
	if unix.Fstatfs(int(file.Fd()), &system) != nil || slices.Contains([]uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC}, uint32(system.Type)) {
		return false
	}
	_, err = unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return errors.Is(err, unix.EAGAIN)
}

//go:build linux && !client

package loss

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
)

// Disk names what a command is about to delete on a host.
type Disk struct {
	Volumes           []string // as the volume driver lists them
	StoreDir, CertDir string   // of a master; empty on a worker
	Dirs              []string // are searched for backups
}

// OnDisk returns the account of a host's files.
func OnDisk(d Disk) Account {
	var a Account
	for _, line := range d.Volumes {
		a = append(a, Item{Kind: Volume, Text: line})
	}
	if d.StoreDir != "" {
		a = append(a, Item{Kind: Store, Text: "its copy of the cluster's data; on the last master, that is the whole cluster"})
		names, _ := host.NamesIn(d.StoreDir) // It may be lost already.
		for _, name := range names {
			if host.MatchesAny([]string{"member.old-*", "member.damaged"}, name) {
				a = append(a, Item{Kind: Store, Text: "the data that a recovery or a repair has set aside in " + filepath.Join(d.StoreDir, name)})
			}
		}
	}
	if d.CertDir != "" {
		a = append(a, Item{Kind: Keys, Text: describeKeys(d.CertDir)})
	}
	for _, dir := range d.Dirs {
		for _, path := range findBackups(dir) {
			a = append(a, Item{Kind: Backup, Text: "the backup " + path, Path: path})
		}
	}
	return a
}

func describeKeys(dir string) string {
	names, _ := host.NamesIn(dir)
	switch {
	case slices.Contains(names, recovery.UnshownFile):
		return fmt.Sprintf("the cluster's keys, and its recovery key, which was never shown: a restore needs a copy of %s", filepath.Join(dir, recovery.UnshownFile))
	case slices.Contains(names, certs.RecoveryFile):
		return "its copy of the cluster's keys; backups have them too, and a restore needs the recovery key"
	}
	return fmt.Sprintf("the cluster's keys: without a copy of %s, the Secrets in backups cannot be read, among them the key of the volume backups", filepath.Join(dir, certs.EncryptionFile))
}

// HoldsBackups reports whether path has an archive or is from KeepBackups. Any other database file
// is worth keeping, but may be another program's.
func HoldsBackups(path string) bool {
	return strings.HasPrefix(filepath.Base(path), KeptDir) ||
		slices.ContainsFunc(findBackups(path+"/"), func(found string) bool { return isArchive(found) })
}

// findBackups returns the archives (docs/reference/format/backup.md) and the snapshot files at or
// below root. It follows no links, and stays out of images and the files of pods.
func findBackups(root string) (found []string) {
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error { // What is unreadable cannot be deleted either.
		switch {
		case err != nil:
		case e.Type().IsRegular() && (strings.HasSuffix(path, ".db") || isSnapshot(path)):
			found = append(found, path)
		case !e.IsDir():
		case isArchive(path):
			found = append(found, path)
			return fs.SkipDir
		case slices.Contains([]string{"containerd", "kubelet"}, e.Name()), strings.Count(path[len(root):], "/") >= maxDepth:
			return fs.SkipDir
		}
		return nil
	})
	return found
}

const maxDepth = 6

func isArchive(path string) bool {
	return host.MatchesAny([]string{"????????T??????Z-????????"}, filepath.Base(path))
}

// isSnapshot recognizes a bbolt database by the magic number in its first page.
func isSnapshot(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	magic := make([]byte, 4)
	_, err = f.ReadAt(magic, 16)
	return err == nil && string(magic) == "\xed\xda\x0c\xed"
}

// KeepBackups moves the account's backups, which are below dir, to a place there that no command
// deletes. If mountsStay, the caller leaves other file systems alone, and so does KeepBackups.
func (a Account) KeepBackups(dir string, mountsStay bool, progress io.Writer) error {
	backups, _ := a.Split(Backup)
	for _, b := range backups {
		to := filepath.Join(dir, KeptDir, filepath.Base(b.Path))
		for n := 2; exists(to); n++ {
			to = filepath.Join(dir, fmt.Sprint(KeptDir, "-", n), filepath.Base(b.Path))
		}
		switch err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(b.Path, to)); {
		case err == nil:
			fmt.Fprintf(progress, "kept %s as %s\n", b.Text, to)
		case mountsStay && errors.Is(err, syscall.EXDEV):
			_ = host.RemoveIfEmpty(filepath.Dir(to))
		default:
			return fmt.Errorf("keep %s: %w. Move or unmount it yourself, or add --backups to delete it", b.Text, err)
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
)

// List describes the local volumes and snapshots below a kubelet's directory, one line for each.
// A pool whose disk is not mounted gets one line too, since nobody can tell what it holds.
func List(kubeletDir string) ([]string, error) {
	var lines []string
	dirs, err := pool.Dirs(poolDir(kubeletDir))
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if err := pool.CheckDisk(dir); err != nil {
			lines = append(lines, fmt.Sprintf("volumes that cannot be listed (%v)", err))
		}
	}
	for _, area := range []struct {
		pool.Area
		format string
	}{{pool.Volumes, "volume %s of claim %s (%s)"}, {pool.Snapshots, "%s, a snapshot of claim %s (%s)"}} {
		entries, err := pool.List(poolDir(kubeletDir), area.Area)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			lines = append(lines, fmt.Sprintf(area.format, e.Name, cmp.Or(e.Claim, "unknown"), pool.FormatBytes(e.Bytes)))
		}
	}
	return lines, nil
}

// Detach releases the loop devices of the volumes below a kubelet's directory. The devices of block
// volumes outlive the node's processes and mounts.
func Detach(kubeletDir string) error {
	entries, err := pool.List(poolDir(kubeletDir), pool.Volumes)
	errs := []error{err}
	for _, e := range entries {
		if err := loop.Detach(e.Data()); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Purge deletes all local volumes and snapshots of a stopped node. If the pool is a disk of its own,
// by a mount or a symbolic link, that disk is emptied and stays.
func Purge(kubeletDir string) error {
	if err := Detach(kubeletDir); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(socketPath(kubeletDir)), os.RemoveAll(transferSocketPath(kubeletDir)), pool.Remove(poolDir(kubeletDir)))
}

package node

import (
	"path/filepath"

	"github.com/xebec-io/xebec/addons/volumes"
)

// Volumes describes the persistent volumes and snapshots on a node's disk, one line for each.
func Volumes(dataDir string) ([]string, error) {
	f, err := readFootprint(dataDir)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, pods := range f.PodDirs {
		lines, err := volumes.List(filepath.Dir(pods))
		if err != nil {
			return nil, err
		}
		all = append(all, lines...)
	}
	return all, nil
}

// purgeVolumes removes the volume pools that are empty, and with force also the others.
func (f *footprint) purgeVolumes(force bool) error {
	for _, pods := range f.PodDirs {
		kubeletDir := filepath.Dir(pods)
		if !force {
			if lines, err := volumes.List(kubeletDir); err != nil {
				return err
			} else if len(lines) > 0 {
				continue
			}
		}
		if err := volumes.Purge(kubeletDir); err != nil {
			return err
		}
	}
	return nil
}

// Package cnicache cleans up after containerd's CNI library, which caches each pod's network
// attachment in a directory that cannot be configured. All nodes on a host share that directory with
// any other container runtime there.
package cnicache

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Dir is where the library keeps its cache.
const Dir = "/var/lib/cni/results"

// Remove deletes from cacheDir the entries of a stopped node's pods, and returns their number.
func Remove(cacheDir, nodeDataDir string) (removed int, err error) {
	// Each address in use is a file that names its sandbox and interface.
	leases, _ := filepath.Glob(filepath.Join(nodeDataDir, "addresses", "xebec", "*"))
	var errs []error
	for _, lease := range leases {
		text, _ := os.ReadFile(lease)
		words := strings.Fields(string(text))
		if len(words) != 2 || strings.Contains(string(text), "/") {
			continue
		}
		if err := os.Remove(filepath.Join(cacheDir, "xebec-"+words[0]+"-"+words[1])); err == nil {
			removed++
		} else if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return removed, errors.Join(errs...)
}

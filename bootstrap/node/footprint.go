package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/network"
)

// footprint records what a node has changed outside its data directory, for Purge. Each change is
// recorded before it is made.
type footprint struct {
	PodDirs, LogDirs []string          // everything in these is the node's
	Created          []string          // files and directories that did not exist, parents first
	State            []string          // files and directories of the kubelet that did not exist; deleted with their content
	Shared           []string          // directories that are bound onto themselves
	Sysctls          map[string]string // earlier values, by path
	SysctlsSet       map[string]string // the values that replaced those; older releases lack them
	RuntimeEndpoint  string            // of an external runtime

	path string
}

func readFootprint(dataDir string) (*footprint, error) {
	f := &footprint{Sysctls: map[string]string{}, SysctlsSet: map[string]string{}, path: filepath.Join(dataDir, "footprint.json")}
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(text, f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", f.path, err)
	}
	return f, nil
}

func (f *footprint) save() error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(f.path, text, 0o600)
}

// willCreate records the paths, and their parents, that do not exist yet.
func (f *footprint) willCreate(paths ...string) {
	for _, path := range paths {
		if _, err := os.Lstat(path); path != "" && errors.Is(err, fs.ErrNotExist) {
			f.willCreate(filepath.Dir(path))
			f.Created = appendNew(f.Created, path)
		}
	}
}

// recordSysctls records the present values of the sysctls that are about to change.
func recordSysctls(dataDir string, wanted []network.Sysctl) error {
	f, err := readFootprint(dataDir)
	if err != nil {
		return err
	}
	for _, s := range wanted {
		if value, err := os.ReadFile(s.Path); err == nil && string(value) != s.Value+"\n" {
			f.Sysctls[s.Path], f.SysctlsSet[s.Path] = string(value), s.Value+"\n"
		}
	}
	return f.save()
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

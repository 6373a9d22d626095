// Package bundle carries the container runtime inside the xebec binary: containerd, its runc shim, runc, the
// CNI plugins and pause. A node needs a Linux kernel and nothing else.
//
// [Find] answers where the programs are: in a folder that the caller names, packed in this binary (built with
// the tag "bundle", see deploy/runtime), or in the checkout that the binary was built in.
//
// Promises: a folder that [Find] returns holds every program of [Programs]; what was unpacked is checked
// against its hashes each time, so a damaged file is replaced and never run; any number of processes may
// call [Find] for one data directory at the same time. The archive's format is in docs/format/bundle.md.
package bundle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Programs are the files of a runtime folder.
var Programs = []string{
	"containerd", "containerd-shim-runc-v2", "runc", "pause",
	"bridge", "host-local", "loopback", "portmap",
}

// ErrNotFound says that there is neither a packed runtime nor a folder with one.
var ErrNotFound = errors.New("a node needs the container runtime, which this xebec binary lacks (`go install` cannot build it): " +
	"replace the binary with one from a package, or run `make install` in a clone of the repository")

// Find returns the folder with the programs of the runtime. A non-empty override is used as it is; the packed
// runtime is unpacked below dataDir on first use.
func Find(override, dataDir string) (string, error) {
	if override != "" {
		return override, complete(override)
	}
	if archive != "" {
		return unpack(strings.NewReader(archive), dataDir)
	}
	exe, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the container runtime: %w", err)
	}
	// bin/xebec and dist/xebec both stand beside or above dist/runtime in a checkout.
	for _, near := range []string{"runtime", "../dist/runtime"} {
		dir := filepath.Join(filepath.Dir(exe), near)
		if complete(dir) == nil {
			return dir, nil
		}
	}
	return "", ErrNotFound
}

// complete reports which program is missing from dir.
func complete(dir string) error {
	for _, name := range Programs {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return fmt.Errorf("container runtime in %s is not complete (`make runtime` builds it): %w", dir, err)
		}
		if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
			return fmt.Errorf("container runtime in %s: %s is not a program", dir, name)
		}
	}
	return nil
}

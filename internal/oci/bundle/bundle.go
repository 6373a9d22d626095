// Package bundle embeds the container runtime in the xebec binary: containerd, its runc shim, runc,
// the CNI plugins and pause. A node needs only a Linux kernel.
//
// [Find] locates the programs: in a directory that the caller names, in this binary (built with the
// tag "bundle", see deploy/runtime), or in the checkout that the binary was built in.
//
// A directory that [Find] returns holds every program of [Programs]. Unpacked files are verified by
// their hashes on each call, so a damaged one is replaced and never run. Several processes may call
// [Find] for one data directory concurrently. docs/reference/format/bundle.md describes the archive.
package bundle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// Programs are the files of a runtime directory.
var Programs = []string{
	"containerd", "containerd-shim-runc-v2", "runc", "pause",
	"bridge", "host-local", "loopback", "portmap",
}

// ErrNotFound means that there is neither a packed runtime nor a directory with one.
var ErrNotFound = errors.New("a node needs the container runtime, which this xebec binary lacks (`go install` cannot build it): " +
	"replace the binary with one from a package, or run `make install` in a clone of the repository")

// Near returns the runtime's directory for a xebec binary that has none embedded.
func Near(exe string) (string, error) {
	// In a checkout, the binary is bin/xebec or dist/xebec, and the runtime is in dist/runtime.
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
		if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 && runtime.GOOS != "windows" { // Windows has no such bits.
			return fmt.Errorf("container runtime in %s: %s is not a program", dir, name)
		}
	}
	return nil
}

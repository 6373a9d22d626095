//go:build linux && !client

package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/release"
)

// Staged and previous programs are kept next to the installed one, named by their build. Switching
// is then a hard link and a rename, which is atomic and also works on a full disk.
const keptPrefix = ".xebec-"

const (
	uploadFile     = "upload"
	maxProgramSize = 1 << 30
	// spareBytes stay free for the store and the logs.
	spareBytes = 256 << 20
)

var validBuild = regexp.MustCompile(`^[0-9a-f]{12}$`)

func (a *Agent) kept(build string) string {
	return filepath.Join(filepath.Dir(a.machine.Program()), keptPrefix+build)
}

// stage makes a verified copy of the file from any source that the host has, and describes it. It
// returns nil if there is no source.
func (a *Agent) stage(ctx context.Context, s State, want File) (*release.Build, error) {
	if !validBuild.MatchString(want.Build) || want.Size <= 0 || want.Size > maxProgramSize {
		return nil, fmt.Errorf("invalid file: build %q with %d bytes", want.Build, want.Size)
	}
	if err := a.prune(s, want.Build); err != nil {
		return nil, err
	}
	staged := a.kept(want.Build)
	if got, _ := Identify(staged); got != want {
		if err := a.checkSpace(want.Size); err != nil {
			return nil, err
		}
		sources := []string{a.machine.Program(), exe(os.Getpid()), a.path(uploadFile)}
		i := slices.IndexFunc(sources, func(path string) bool {
			if id, _ := release.ShortID(path); id != want.Build {
				return false
			}
			got, _ := Identify(path)
			return got == want
		})
		if i < 0 {
			return nil, a.removeUpload()
		}
		if err := host.CopyProgram(sources[i], staged); err != nil {
			return nil, fmt.Errorf("the directory of %s must be writable: %w", a.machine.Program(), err)
		}
		if got, err := Identify(staged); got != want {
			return nil, errors.Join(fmt.Errorf("%s has the SHA-256 %s, not %s", staged, got.SHA256, want.SHA256), err, os.Remove(staged))
		}
	}
	d, err := Describe(ctx, staged)
	if h, ok := a.machine.(realHost); err == nil && ok && h.Record.Node && !d.Runtime {
		err = errors.New("the program has no container runtime: use one from a package or from `make dist`")
	}
	if err != nil {
		return nil, errors.Join(err, a.prune(s), a.removeUpload())
	}
	return &d.Build, a.removeUpload()
}

// checkSpace asks for room for the new and the old program. The state directory gets the upload, the
// unpacked runtime, and the image, which containerd stores twice.
func (a *Agent) checkSpace(size int64) error {
	for dir, need := range map[string]int64{filepath.Dir(a.machine.Program()): 2 * size, a.dir: 4*size + spareBytes} {
		var stat unix.Statfs_t
		if err := unix.Statfs(dir, &stat); err != nil {
			return &fs.PathError{Op: "statfs", Path: dir, Err: err}
		}
		if free := int64(stat.Bavail) * stat.Bsize; free < need {
			return fmt.Errorf("%s has %d MiB free, and the upgrade needs %d MiB: free some space", dir, free>>20, need>>20)
		}
	}
	return nil
}

func (a *Agent) upload(r Request) error {
	if r.Offset < 0 || r.Offset+int64(len(r.Data)) > maxProgramSize {
		return fmt.Errorf("a program has at most %d bytes", maxProgramSize)
	}
	f, err := os.OpenFile(a.path(uploadFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(r.Data, r.Offset)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, a.removeUpload())
	}
	return nil
}

func (a *Agent) removeUpload() error { return os.RemoveAll(a.path(uploadFile)) }

// keep makes sure that a program stays available, and returns its build.
func (a *Agent) keep(program string) (string, error) {
	id, err := release.ShortID(program)
	if err != nil {
		return "", err
	}
	if have, _ := release.ShortID(a.kept(id)); have == id {
		return id, nil
	}
	if installed, _ := release.ShortID(a.machine.Program()); installed == id && os.Link(a.machine.Program(), a.kept(id)) == nil {
		return id, a.syncPrograms()
	}
	// A package manager has replaced the file, and only the process still has the program.
	if err := host.CopyProgram(program, a.kept(id)); err != nil {
		return "", err
	}
	return id, a.syncPrograms()
}

// install makes a kept program the installed one.
func (a *Agent) install(build string) error {
	program, link := a.machine.Program(), a.kept("link")
	if id, _ := release.ShortID(program); id == build {
		return nil
	}
	if err := errors.Join(os.RemoveAll(link), os.Link(a.kept(build), link)); err != nil {
		return err
	}
	if err := os.Rename(link, program); err != nil {
		return err
	}
	return a.syncPrograms()
}

func (a *Agent) syncPrograms() error {
	return disk.SyncDir(vfs.Default, filepath.Dir(a.machine.Program()))
}

// prune deletes all kept programs but the previous one and the given builds.
func (a *Agent) prune(s State, builds ...string) error {
	if s.Previous != nil {
		builds = append(builds, s.Previous.ID)
	}
	return RemoveKept(a.machine.Program(), builds...)
}

// RemoveKept deletes the programs that upgrades have kept next to an installed one.
func RemoveKept(program string, except ...string) error {
	entries, err := os.ReadDir(filepath.Dir(program))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if match := keptName.FindStringSubmatch(e.Name()); match != nil && !slices.Contains(except, match[1]) {
			err = errors.Join(err, os.Remove(filepath.Join(filepath.Dir(program), e.Name())))
		}
	}
	return err
}

// keptName also matches what an interrupted install or host.CopyProgram leaves.
var keptName = regexp.MustCompile(`^` + regexp.QuoteMeta(keptPrefix) + `([0-9a-f]+|link)$`)

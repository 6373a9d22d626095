package upgrade

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/release"
)

// program is a new program on this machine.
type program struct {
	path string
	file agent.File
	// build has only ID and Arch for a program that cannot run here, until a host has staged it.
	build release.Build
}

// programs are keyed by architecture.
type programs map[string]*program

var architectures = map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}

func architecture(path string) (string, error) {
	f, err := elf.Open(path)
	if err != nil {
		return "", fmt.Errorf("%s must be a xebec program for Linux, not a package or an archive: %w", path, err)
	}
	defer f.Close()
	if architectures[f.Machine] == "" {
		return "", fmt.Errorf("%s is for %s, which Xebec does not support", path, f.Machine)
	}
	return architectures[f.Machine], nil
}

// pathsByArchitecture adds the running program, unless that is a client or there is another for its
// architecture.
func pathsByArchitecture(paths []string) (map[string]string, error) {
	all := map[string]string{}
	for _, path := range paths {
		arch, err := architecture(path)
		if err != nil {
			return nil, err
		}
		if all[arch] != "" {
			return nil, fmt.Errorf("%s and %s are both for %s: give one program for each architecture", all[arch], path, arch)
		}
		if all[arch], err = filepath.Abs(path); err != nil {
			return nil, err
		}
	}
	if all[runtime.GOARCH] == "" && !release.Client {
		all[runtime.GOARCH] = self()
	}
	return all, nil
}

// self returns a path to the running program that stays valid when this host is upgraded.
func self() string { return fmt.Sprintf("/proc/%d/exe", os.Getpid()) }

func openPrograms(ctx context.Context, paths []string) (programs, error) {
	byArch, err := pathsByArchitecture(paths)
	if err != nil {
		return nil, err
	}
	if len(byArch) == 0 {
		return nil, errors.New("this program is only a client: name the new program for Linux with --binary, or with `programs` in the cluster file")
	}
	all := programs{}
	for arch, path := range byArch {
		p := &program{path: path}
		if p.file, err = agent.Identify(path); err != nil {
			return nil, err
		}
		p.build = release.Build{ID: p.file.Build, Arch: arch}
		if path == self() {
			p.build = release.Running()
		} else if info, err := os.Stat(path); err == nil && info.Mode()&0o111 != 0 && arch == runtime.GOARCH && !release.Client {
			d, err := agent.Describe(ctx, path)
			if err != nil {
				return nil, fmt.Errorf("%s: %w\nNo host was changed", path, err)
			}
			p.build = d.Build
		}
		all[arch] = p
	}
	return all, nil
}

package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	"golang.org/x/mod/module"
)

const ownModule = "github.com/xebec-io/xebec"

// sources are the paths of the files that an inventory is read from.
type sources struct {
	programs  []string // the first has the dashboard, and carries the others
	dashboard string
	libraries string
}

// An inventory has each program of a release with its third-party code.
type inventory []program

type program struct {
	name, sha256 string
	libraries    []library
}

type library struct {
	ecosystem     string // the type in its package URL
	name, version string
	spdx          string // empty unless its authors declare it, which Go modules cannot
	licences      []licence
}

// purl returns the package URL, by which vulnerability scanners know a library.
func (l library) purl() string {
	escape := strings.NewReplacer("@", "%40", "+", "%2B").Replace
	return fmt.Sprintf("pkg:%s/%s@%s", l.ecosystem, escape(l.name), escape(l.version))
}

// libraries returns those of all programs, sorted and each once.
func (inv inventory) libraries() []library {
	var all []library
	for _, p := range inv {
		all = append(all, p.libraries...)
	}
	slices.SortFunc(all, func(a, b library) int { return cmp.Compare(a.purl(), b.purl()) })
	return slices.CompactFunc(all, func(a, b library) bool { return a.purl() == b.purl() })
}

func (s sources) read() (inventory, error) {
	var env goEnv
	out, err := exec.Command(cmp.Or(os.Getenv("GO"), "go"), "env", "-json").Output()
	if err == nil {
		err = json.Unmarshal(out, &env)
	}
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	inv := make(inventory, len(s.programs))
	for i, path := range s.programs {
		if inv[i], err = s.readProgram(path, env); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	scripts, err := npmPackages(s.dashboard)
	inv[0].libraries = append(inv[0].libraries, scripts...)
	return inv, err
}

func (s sources) readProgram(path string, env goEnv) (program, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return program{}, err
	}
	info, err := buildinfo.Read(bytes.NewReader(data))
	if err != nil {
		return program{}, err
	}
	libraries, err := env.modules(info)
	if err != nil {
		return program{}, err
	}
	if slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		linked, err := cLibraries(s.libraries)
		if err != nil {
			return program{}, fmt.Errorf("it is built with cgo, so -libraries must list its C libraries: %w", err)
		}
		libraries = append(libraries, linked...)
	}
	return program{name: filepath.Base(path), sha256: fmt.Sprintf("%x", sha256.Sum256(data)), libraries: libraries}, nil
}

type goEnv struct{ GOROOT, GOMODCACHE string }

// modules returns the standard library and the third-party modules of a program.
func (env goEnv) modules(info *debug.BuildInfo) ([]library, error) {
	text, err := os.ReadFile(filepath.Join(env.GOROOT, "LICENSE"))
	if err != nil {
		return nil, fmt.Errorf("%w: build releases with the Go of go.dev", err)
	}
	found := []library{{ecosystem: "golang", name: "stdlib", version: strings.TrimPrefix(info.GoVersion, "go"), licences: []licence{{"LICENSE", string(text)}}}}
	var failures []error
	for _, m := range append(info.Deps, &info.Main) {
		if m = cmp.Or(m.Replace, m); strings.HasPrefix(m.Path+"/", ownModule+"/") {
			continue
		}
		path, errPath := module.EscapePath(m.Path)
		version, errVersion := module.EscapeVersion(m.Version)
		licences, err := findLicences(os.DirFS(filepath.Join(env.GOMODCACHE, path+"@"+version)))
		if err := cmp.Or(errPath, errVersion, err); err != nil {
			failures = append(failures, fmt.Errorf("read %s %s in the module cache: %w", m.Path, m.Version, err))
		}
		found = append(found, library{ecosystem: "golang", name: m.Path, version: m.Version, licences: licences})
	}
	return found, errors.Join(failures...)
}

var npmHeading = regexp.MustCompile(`(?m)^={80}\n(\S+) (\S+) \((.+)\)\n`)

// npmPackages reads the list that the dashboard's bundler wrote.
func npmPackages(path string) ([]library, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var found []library
	texts := npmHeading.Split(string(data), -1)
	for i, m := range npmHeading.FindAllStringSubmatch(string(data), -1) {
		found = append(found, library{ecosystem: "npm", name: m[1], version: m[2], spdx: m[3], licences: []licence{{"LICENSE", texts[i+1]}}})
	}
	if found == nil {
		return nil, fmt.Errorf("%s lists no package: run `make dashboard`", path)
	}
	return found, nil
}

// lgpl is where Debian keeps the licence of both glibc and libseccomp.
const lgpl = "/usr/share/common-licenses/LGPL-2.1"

var cLicences = map[string]string{"glibc": "LGPL-2.1-or-later", "libseccomp": "LGPL-2.1-only"}

// cLibraries reads lines of a name and a version.
func cLibraries(path string) ([]library, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(lgpl)
	if err != nil {
		return nil, fmt.Errorf("%w: build releases on Debian or Ubuntu", err)
	}
	var found []library
	for line := range strings.Lines(string(data)) {
		name, version, _ := strings.Cut(strings.TrimSpace(line), " ")
		if cLicences[name] == "" {
			return nil, fmt.Errorf("%s: the licence of %s is unknown", path, name)
		}
		found = append(found, library{ecosystem: "generic", name: name, version: version, spdx: cLicences[name], licences: []licence{{"LICENSE", string(text)}}})
	}
	if found == nil {
		return nil, fmt.Errorf("%s is empty", path)
	}
	return found, nil
}

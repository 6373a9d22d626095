package pool

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Dirs returns dir, followed by the directories of the named pools below it.
func Dirs(dir string) ([]string, error) {
	names, err := namesOfPools(dir)
	dirs := []string{dir}
	for _, name := range names {
		dirs = append(dirs, filepath.Join(dir, namedDir, name))
	}
	return dirs, err
}

// namesOfPools includes the pools of which only the ID file is left.
func namesOfPools(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(filepath.Join(dir, namedDir))
	for _, e := range entries {
		if name, isID := strings.CutSuffix(e.Name(), ".id"); isID || !e.Type().IsRegular() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), ignoreMissing(err)
}

// Named returns the pool that an administrator has made under a name, or p for the empty name. If the
// node has none, the error wraps [ErrNoSpace], since another node may.
func (p *Pool) Named(name string) (*Pool, error) {
	if name == "" {
		return p, nil
	}
	named := p.named(name)
	if _, err := os.Stat(named.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: the node has no pool %s; mount a disk at %s", ErrNoSpace, name, named.dir)
	} else if err := cmp.Or(err, CheckDisk(named.dir), named.checkEmptyOrPool()); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return named, nil
}

// checkEmptyOrPool refuses a disk that has other data. A pool closes its directory to other users, and
// [Remove] deletes directories with common names.
func (p *Pool) checkEmptyOrPool() error {
	p.identity.Lock()
	defer p.identity.Unlock()
	id, _ := idFiles(p.dir)
	if text, _ := os.ReadFile(id); randomText.Match(bytes.TrimSpace(text)) {
		return nil
	}
	entries, err := os.ReadDir(p.dir)
	for _, e := range entries {
		// An interrupted bindToDisk leaves empty directories and a temporary ID file.
		path := filepath.Join(p.dir, e.Name())
		if inside, err := os.ReadDir(path); (err != nil || len(inside) > 0) && e.Name() != "lost+found" && !strings.HasPrefix(path, id+".") {
			return fmt.Errorf("a pool needs an empty disk: move %s away, or bind-mount an empty directory at %s", path, p.dir)
		}
	}
	return err
}

func (p *Pool) named(name string) *Pool {
	named, _ := p.others.LoadOrStore(name, &Pool{dir: filepath.Join(p.dir, namedDir, name), kept: p.kept})
	return named.(*Pool)
}

// Find is [Pool.Get] for p and all named pools. An entry counts as missing only if all are mounted.
func (p *Pool) Find(area Area, name string) (*Entry, error) {
	e, missing := p.Get(area, name)
	if !errors.Is(missing, ErrNotFound) {
		return e, missing
	}
	names, failure := namesOfPools(p.dir)
	for _, other := range names {
		if e, err := p.named(other).Get(area, name); err == nil {
			return e, nil
		} else if !errors.Is(err, ErrNotFound) {
			failure = err
		}
	}
	return nil, cmp.Or(failure, missing)
}

// Package checkpoint keeps one JSON file per pod in the pod's directory, so that the kubelet knows
// after a restart what it has given to each pod.
package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/disk"
)

// ErrDamaged is the cause of an error about a file that cannot be read.
var ErrDamaged = errors.New("damaged checkpoint")

// Files holds a list for each pod. It is not safe for concurrent use.
type Files[T any] struct {
	podsDir, name string
	// Pods has the content of the files. Only Set may change it.
	Pods map[types.UID][]T
	// Damaged has the pods whose files could not be read. Set removes a pod from it.
	Damaged map[types.UID]bool
}

// Load reads the file with this name in each pod's directory. After ErrDamaged the result has all
// other pods, for a caller that can go on without knowing what the damaged ones were given.
func Load[T any](podsDir, name string) (*Files[T], error) {
	f := &Files[T]{podsDir: podsDir, name: name, Pods: map[types.UID][]T{}, Damaged: map[types.UID]bool{}}
	dirs, err := os.ReadDir(podsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var damage error
	for _, dir := range dirs {
		uid := types.UID(dir.Name())
		text, err := os.ReadFile(f.path(uid))
		if !dir.IsDir() || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var list []T
		if err == nil {
			err = json.Unmarshal(text, &list)
		}
		if err != nil {
			damage = errors.Join(damage, fmt.Errorf("%w %s: %w; stop that pod's containers and remove the file", ErrDamaged, f.path(uid), err))
			f.Damaged[uid] = true
			continue
		}
		f.Pods[uid] = list
	}
	return f, damage
}

func (f *Files[T]) path(uid types.UID) string { return filepath.Join(f.podsDir, string(uid), f.name) }

// Set durably replaces a pod's list. An empty list removes the file.
func (f *Files[T]) Set(uid types.UID, list []T) error {
	if len(list) == 0 {
		if err := os.Remove(f.path(uid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		delete(f.Pods, uid)
		delete(f.Damaged, uid)
		return nil
	}
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.path(uid)), 0o750); err != nil {
		return err
	}
	if err := disk.ReplaceFile(f.path(uid), text, 0o600); err != nil {
		return err
	}
	f.Pods[uid] = list
	delete(f.Damaged, uid)
	return nil
}

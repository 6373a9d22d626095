// Package userns gives each pod with hostUsers: false its own range of host user and group IDs.
//
// A pod's range is recorded in a file in its directory. It therefore survives a kubelet restart,
// and becomes free when the directory is removed.
package userns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/disk"
)

const (
	idsPerPod = 1 << 16
	// The first range is the host's own. The last contains the invalid ID 2^32-1.
	firstID = idsPerPod
	lastID  = 1<<32 - 2*idsPerPod
)

// Allocator allocates ID ranges. It is safe for concurrent use.
type Allocator struct {
	podsDir string
	mu      sync.Mutex // held from the search for a free range until it is recorded
}

// New returns an Allocator for the pods that have their directories in podsDir.
func New(podsDir string) *Allocator { return &Allocator{podsDir: podsDir} }

func (a *Allocator) file(pod string) string { return filepath.Join(a.podsDir, pod, "userns") }

// Namespace returns the pod's user namespace, allocating its range on first use.
func (a *Allocator) Namespace(pod types.UID) (*cri.UserNamespace, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	start, err := a.read(string(pod))
	if errors.Is(err, fs.ErrNotExist) {
		start, err = a.allocate(string(pod))
	}
	if err != nil {
		return nil, fmt.Errorf("allocate IDs for the user namespace: %w", err)
	}
	ids := []*cri.IDMapping{{HostId: start, Length: idsPerPod}}
	return &cri.UserNamespace{Mode: cri.NamespaceMode_POD, Uids: ids, Gids: ids}, nil
}

func (a *Allocator) read(pod string) (uint32, error) {
	text, err := os.ReadFile(a.file(pod))
	if err != nil {
		return 0, err
	}
	start, err := strconv.ParseUint(string(text), 10, 32)
	if err != nil || start < firstID {
		return 0, fmt.Errorf("%s is damaged: delete the pod with that UID", a.file(pod))
	}
	return uint32(start), nil
}

func (a *Allocator) allocate(pod string) (uint32, error) {
	if err := os.MkdirAll(filepath.Dir(a.file(pod)), 0o750); err != nil {
		return 0, err
	}
	pods, err := os.ReadDir(a.podsDir)
	if err != nil {
		return 0, err
	}
	used := map[uint32]bool{}
	for _, other := range pods {
		start, err := a.read(other.Name())
		if err != nil && other.IsDir() && !errors.Is(err, fs.ErrNotExist) {
			return 0, err // Any range could be that pod's.
		}
		used[start] = true
	}
	for start := uint32(firstID); start <= lastID; start += idsPerPod {
		if !used[start] {
			return start, disk.ReplaceFile(a.file(pod), strconv.AppendUint(nil, uint64(start), 10), 0o600)
		}
	}
	return 0, errors.New("all ranges are in use")
}

// Package volume sets up pod volumes: emptyDir, hostPath, configMap, secret, downwardAPI and
// projected. Image volumes are left to the container runtime.
//
// A [Set] holds the volumes of one pod under one directory. Files projected from API objects are
// updated atomically. Secrets and tokens are stored only on tmpfs. The directory is the only state,
// so a restarted kubelet finds all volumes again.
package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/kubelet/internal/hostpath"
)

// Set is the volumes of one pod.
type Set struct {
	dir string

	mu     sync.RWMutex // held for reading by Make and Refresh, and for writing by Remove
	closed bool         // set by Remove, so that a late Refresh cannot recreate files
	locks  *sync.Map    // a *sync.Mutex by volume name; taken after mu
}

// New returns the Set of volumes under dir. It does not access the file system.
func New(dir string) *Set { return &Set{dir: dir, locks: new(sync.Map)} }

// Make sets up all volumes of the pod and updates those that already exist.
func (s *Set) Make(pod *corev1.Pod, node corev1.ResourceList, from Sources) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return errors.New("the pod's volumes are removed")
	}
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if err := s.make(pod, v, node, from); err != nil {
			return fmt.Errorf("volume %q: %w", v.Name, err)
		}
	}
	return nil
}

// Refresh updates the files that are projected from API objects. Calls for different volumes do
// not wait for each other.
func (s *Set) Refresh(pod *corev1.Pod, node corev1.ResourceList, from Sources) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil
	}
	var errs []error
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if err := s.refresh(pod, v, node, from); err != nil {
			errs = append(errs, fmt.Errorf("volume %q: %w", v.Name, err))
		}
	}
	return errors.Join(errs...)
}

func (s *Set) refresh(pod *corev1.Pod, v *corev1.Volume, node corev1.ResourceList, from Sources) error {
	defer s.lock(v.Name)()
	dir := filepath.Join(s.dir, v.Name)
	if _, err := os.Lstat(filepath.Join(dir, currentLink)); err != nil {
		return nil // Make has not set it up yet. Without its tmpfs, a secret would go to disk.
	}
	want, projected, err := files(pod, &v.VolumeSource, node, from)
	if err == nil && projected {
		_, err = publish(dir, want, group(pod))
	}
	return err
}

// lock serializes the updates of one volume, so that older content never replaces newer.
func (s *Set) lock(name string) (unlock func()) {
	entry, _ := s.locks.LoadOrStore(name, new(sync.Mutex))
	mu := entry.(*sync.Mutex)
	mu.Lock()
	return mu.Unlock
}

// Remove unmounts and deletes all volumes. The pod's containers must have exited.
//
// It leaves alone the directories of other volume plugins, such as kubernetes.io~csi, whose data is
// not the pod's. No volume has a "~" in its name.
func (s *Set) Remove() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	others := false
	for _, e := range entries {
		if strings.Contains(e.Name(), "~") {
			others = true
		} else {
			err = errors.Join(err, mount.RemoveAll(filepath.Join(s.dir, e.Name())))
		}
	}
	if err != nil || others {
		return err
	}
	return os.Remove(s.dir)
}

// Path returns where a volume is on the host.
func (s *Set) Path(v *corev1.Volume) string {
	if v.HostPath != nil {
		return v.HostPath.Path
	}
	return filepath.Join(s.dir, v.Name)
}

func (s *Set) make(pod *corev1.Pod, v *corev1.Volume, node corev1.ResourceList, from Sources) error {
	defer s.lock(v.Name)()
	dir := filepath.Join(s.dir, v.Name)
	switch {
	case v.Image != nil:
		return nil // The runtime mounts it.
	case v.HostPath != nil:
		return hostpath.Prepare(v.HostPath)
	case v.EmptyDir != nil:
		mountAt, err := medium(pod, v.EmptyDir, node)
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o777)
		if v.EmptyDir.Medium == corev1.StorageMediumMemory {
			mode |= fs.ModeSticky // as upstream, which keeps the default mode of a tmpfs
		}
		return makeDir(dir, mountAt, mode, group(pod))
	}
	want, projected, err := files(pod, &v.VolumeSource, node, from)
	if err != nil {
		return err
	}
	if !projected {
		return errors.New("this kubelet does not mount volumes of this kind")
	}
	var mountAt func(string) error
	if v.Secret != nil || v.Projected != nil {
		mountAt = func(dir string) error { return mount.Memory(dir, 0) }
	}
	if err := makeDir(dir, mountAt, 0o755, group(pod)); err != nil {
		return err
	}
	_, err = publish(dir, want, group(pod))
	return err
}

func group(pod *corev1.Pod) *int64 {
	if pod.Spec.SecurityContext == nil {
		return nil
	}
	return pod.Spec.SecurityContext.FSGroup
}

// makeDir creates a directory that is owned by the pod's fsGroup if set. mountAt, unless it is nil,
// mounts a file system there.
func makeDir(dir string, mountAt func(string) error, mode fs.FileMode, group *int64) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	if mountAt != nil {
		points, err := mount.Points(dir)
		if err != nil {
			return err
		}
		if len(points) == 0 {
			if err := mountAt(dir); err != nil {
				return err
			}
		}
	}
	if group != nil {
		if err := os.Chown(dir, -1, int(*group)); err != nil {
			return err
		}
		mode |= fs.ModeSetgid
	}
	return os.Chmod(dir, mode)
}

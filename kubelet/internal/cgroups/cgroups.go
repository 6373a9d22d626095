// Package cgroups keeps the cgroups of a node's pods, in the same hierarchy as upstream's kubelet:
//
//	ROOT                     limited to the node's capacity minus what is reserved
//	ROOT/podUID              a Guaranteed pod
//	ROOT/burstable           has the CPU shares of all its pods together
//	ROOT/burstable/podUID
//	ROOT/besteffort          has the minimum of CPU shares
//	ROOT/besteffort/podUID
//
// The runtime creates the containers' cgroups below those of their pods. With the systemd driver,
// each level is a slice.
//
// Earlier versions of Xebec put every pod in Parent/podUID. Such a pod stays there until it gets a
// new sandbox, because a running container cannot move, and because the runtime keeps a sandbox's
// cgroup driver.
package cgroups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"reflect"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// Config configures a Manager.
type Config struct {
	Tree   *cgroup.Tree
	Parent string // ROOT with the cgroupfs driver
	Slice  string // ROOT with the systemd driver; empty with cgroupfs

	Node    cgroup.Limits // of ROOT; it lists every huge page size of the node
	Memory  int64         // the node's capacity, in bytes
	PodPIDs int64         // limit for each pod; 0 means none

	StaticCPUs  bool  // the static CPU policy is on
	LimitedSwap bool  // containers get a share of Swap; needs cgroup v2
	Swap        int64 // the node's swap space, in bytes

	Logger *slog.Logger
}

// Manager creates, updates and removes the cgroups. It is safe for concurrent use.
type Manager struct {
	Config

	mu      sync.Mutex               // guards applied; held while cgroups are written
	applied map[string]cgroup.Limits // by path
}

// New returns a Manager. It creates no cgroup before the first pod needs one.
func New(c Config) *Manager {
	return &Manager{Config: c, applied: map[string]cgroup.Limits{}}
}

// Root returns the cgroup that contains all pods.
func (m *Manager) Root() string { return cmp.Or(m.Slice, m.Parent) }

func (m *Manager) class(class corev1.PodQOSClass) string {
	if class == corev1.PodQOSGuaranteed {
		return m.Root()
	}
	return cgroup.Child(m.Root(), strings.ToLower(string(class)))
}

// parents returns every cgroup that can have pods as children.
func (m *Manager) parents() []string {
	list := []string{m.Root(), m.class(corev1.PodQOSBurstable), m.class(corev1.PodQOSBestEffort)}
	if m.Slice != "" {
		list = append(list, m.Parent)
	}
	return list
}

func podPath(parent string, uid types.UID) string { return cgroup.Child(parent, "pod"+string(uid)) }

// Path returns the pod's cgroup.
func (m *Manager) Path(pod *corev1.Pod) string {
	if flat := podPath(m.Parent, pod.UID); m.Tree.Exists(flat) {
		return flat
	}
	return podPath(m.class(qos.Class(pod)), pod.UID)
}

// ContainerPath returns the cgroup of a container or sandbox of the pod, or "" if it has none.
func (m *Manager) ContainerPath(pod *corev1.Pod, id string) string {
	for _, child := range m.Tree.Children(m.Path(pod)) {
		// The names are ID, cri-containerd-ID.scope and crio-ID.scope. CRI-O adds crio-conmon-ID.scope.
		if name := filepath.Base(child); strings.Contains(name, id) && !strings.Contains(name, "conmon") {
			return child
		}
	}
	return ""
}

// Create prepares the cgroup for a new sandbox of the pod. No process of the pod may be running.
func (m *Manager) Create(ctx context.Context, pod *corev1.Pod) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	path := podPath(m.class(qos.Class(pod)), pod.UID)
	if old := m.Path(pod); old != path {
		if err := m.Tree.Remove(ctx, old); err != nil {
			return err
		}
		delete(m.applied, old)
	}
	return m.applyPod(ctx, path, m.PodLimits(pod))
}

// Update sets the limits of a pod that has a sandbox. It does not lower the memory limit to what
// the pod is using, because the kernel would kill the pod.
func (m *Manager) Update(ctx context.Context, pod *corev1.Pod) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.update(ctx, m.Path(pod), m.PodLimits(pod))
}

// Widen is like Update, but lowers no limit. It makes room for the containers of a pod that is
// being resized.
func (m *Manager) Widen(ctx context.Context, pod *corev1.Pod) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	wider := func(a, b int64) int64 {
		if a == 0 || b == 0 {
			return 0
		}
		return max(a, b)
	}
	path, l := m.Path(pod), m.PodLimits(pod)
	l.CPUQuota, l.Memory = wider(l.CPUQuota, m.applied[path].CPUQuota), wider(l.Memory, m.applied[path].Memory)
	return m.update(ctx, path, l)
}

func (m *Manager) update(ctx context.Context, path string, l cgroup.Limits) error {
	if old, ok := m.applied[path]; ok && reflect.DeepEqual(old, l) {
		return nil
	}
	if err := m.CheckMemory(path, m.applied[path].Memory, l.Memory); err != nil {
		return err
	}
	return m.applyPod(ctx, path, l)
}

// CheckMemory returns an error if a cgroup's memory limit is about to be lowered to or below its
// working set. A limit of 0 means none.
func (m *Manager) CheckMemory(path string, from, to int64) error {
	if path == "" || to == 0 || from != 0 && to >= from {
		return nil
	}
	// A cgroup that cannot be read has no processes to protect.
	if u, err := m.Tree.Usage(path); err == nil && u.WorkingSet >= to {
		return fmt.Errorf("cannot decrease memory limits: attempting to set memory limit (%d) below current usage (%d)", to, u.WorkingSet)
	}
	return nil
}

func (m *Manager) applyPod(ctx context.Context, path string, l cgroup.Limits) error {
	// The parents come first, or systemd would create them with its default dependencies.
	m.applied[path] = l
	m.applyParents(ctx)
	err := m.Tree.Apply(ctx, path, l)
	if err != nil {
		delete(m.applied, path) // Some of the limits may have been written.
	}
	return err
}

// applyParents brings ROOT and the QoS cgroups up to date. A failure must not keep a pod from
// starting, so it is logged, and the next change tries again.
func (m *Manager) applyParents(ctx context.Context) {
	burstable := m.class(corev1.PodQOSBurstable)
	var shares int64
	for path, l := range m.applied {
		if filepath.Dir(path) == burstable {
			shares += l.CPUShares
		}
	}
	for _, p := range []struct {
		path   string
		limits cgroup.Limits
	}{
		{m.Root(), m.Node},
		{burstable, cgroup.Limits{CPUShares: min(max(shares, cgroup.MinShares), cgroup.MaxShares)}},
		{m.class(corev1.PodQOSBestEffort), cgroup.Limits{CPUShares: cgroup.MinShares}},
	} {
		if reflect.DeepEqual(m.applied[p.path], p.limits) && m.Tree.Exists(p.path) {
			continue
		}
		delete(m.applied, p.path)
		if err := m.Tree.Apply(ctx, p.path, p.limits); err == nil {
			m.applied[p.path] = p.limits
		} else if ctx.Err() == nil {
			m.Logger.Warn("updating the parent cgroups of pods failed", "err", err)
		}
	}
}

// Remove removes a pod's cgroup, wherever it is. No process of the pod may be running.
func (m *Manager) Remove(ctx context.Context, uid types.UID) error {
	var errs []error
	for _, parent := range m.parents() {
		errs = append(errs, m.Tree.Remove(ctx, podPath(parent, uid)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	before := len(m.applied)
	for _, parent := range m.parents() {
		delete(m.applied, podPath(parent, uid))
	}
	if len(m.applied) < before {
		m.applyParents(ctx)
	}
	return errors.Join(errs...)
}

// Kill kills all processes in a pod's cgroup.
func (m *Manager) Kill(uid types.UID) {
	for _, parent := range m.parents() {
		m.Tree.Kill(podPath(parent, uid))
	}
}

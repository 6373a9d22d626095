// Package cpus implements Kubernetes' static CPU policy.
//
// A [Manager] gives exclusive CPUs to the containers for which qos.ExclusiveCPUs says so, and records
// them in their pods' directories. All other containers share the rest. That always includes the
// reserved CPUs, so it is never empty. Moving the containers is up to the caller.
package cpus

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet/internal/checkpoint"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// Config configures a Manager.
type Config struct {
	All, Reserved cpuset.CPUSet
	Topology      Topology
	PodsDir       string
	Changed       func() // called when the shared CPUs have changed; it must not block
}

// assignment is the stored form of a container's exclusive CPUs.
type assignment struct {
	Container string `json:"container"`
	CPUs      []int  `json:"cpus"`
}

// Manager holds the assignments. It is safe for concurrent use. A nil Manager stands for the policy
// "none": it assigns nothing, and all its sets are empty.
type Manager struct {
	Config

	mu    sync.Mutex // guards files
	files *checkpoint.Files[assignment]
}

// New restores the assignments. It drops a pod's if they are damaged, or have a CPU that is now
// reserved, gone or another pod's. That pod gets new ones from Assign.
func New(c Config) (*Manager, error) {
	files, err := checkpoint.Load[assignment](c.PodsDir, "cpus.json")
	if err != nil && !errors.Is(err, checkpoint.ErrDamaged) {
		return nil, fmt.Errorf("restore the exclusive CPUs: %w", err)
	}
	m := &Manager{Config: c, files: files}
	free := m.Allocatable()
	for uid, list := range files.Pods {
		if held := union(list); held.IsSubsetOf(free) {
			free = free.Difference(held)
		} else if err := files.Set(uid, nil); err != nil {
			return nil, fmt.Errorf("restore the exclusive CPUs: %w", err)
		}
	}
	return m, nil
}

// Assign gives a pod's containers their exclusive CPUs, unless they have them.
func (m *Manager) Assign(pod *corev1.Pod) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	if !slices.ContainsFunc(containers, func(c corev1.Container) bool {
		return m.exclusive(pod.UID, c.Name).Size() != qos.ExclusiveCPUs(pod, &c)
	}) {
		return nil
	}
	sets, err := m.Topology.assign(pod, m.shared().Difference(m.Reserved).Union(union(m.files.Pods[pod.UID])))
	if err != nil {
		return err
	}
	var list []assignment
	for name, set := range sets {
		list = append(list, assignment{name, set.List()})
	}
	return m.set(pod.UID, list)
}

// Release returns the CPUs of a pod whose containers have stopped to the shared ones.
func (m *Manager) Release(uid types.UID) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.files.Pods[uid]) == 0 {
		return nil
	}
	return m.set(uid, nil)
}

// Of returns the CPUs that a container runs on, and whether they are exclusive.
func (m *Manager) Of(uid types.UID, container string) (_ cpuset.CPUSet, exclusive bool) {
	if m == nil {
		return cpuset.New(), false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if set := m.exclusive(uid, container); !set.IsEmpty() {
		return set, true
	}
	return m.shared(), false
}

// Allocatable returns the CPUs that can be exclusive, including those that are.
func (m *Manager) Allocatable() cpuset.CPUSet {
	if m == nil {
		return cpuset.New()
	}
	return m.All.Difference(m.Reserved)
}

func (m *Manager) set(uid types.UID, list []assignment) error {
	if err := m.files.Set(uid, list); err != nil {
		return fmt.Errorf("record the pod's exclusive CPUs: %w", err)
	}
	m.Changed()
	return nil
}

func (m *Manager) exclusive(uid types.UID, container string) cpuset.CPUSet {
	for _, a := range m.files.Pods[uid] {
		if a.Container == container {
			return cpuset.New(a.CPUs...)
		}
	}
	return cpuset.New()
}

func (m *Manager) shared() cpuset.CPUSet {
	shared := m.All
	for _, list := range m.files.Pods {
		shared = shared.Difference(union(list))
	}
	return shared
}

func union(list []assignment) cpuset.CPUSet {
	var ids []int
	for _, a := range list {
		ids = append(ids, a.CPUs...)
	}
	return cpuset.New(ids...)
}

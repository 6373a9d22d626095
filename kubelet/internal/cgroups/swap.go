package cgroups

import (
	"errors"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// swapLimit follows upstream's LimitedSwap. A container of a Burstable pod gets the same share of the
// swap space as it requests of the memory. It gets none if it requests its whole limit, or if its pod
// is critical.
func (m *Manager) swapLimit(pod *corev1.Pod, c *corev1.Container) int64 {
	request := c.Resources.Requests.Memory()
	if qos.Class(pod) != corev1.PodQOSBurstable || qos.Critical(pod) || request.Equal(*c.Resources.Limits.Memory()) || request.CmpInt64(m.Memory) > 0 {
		return 0
	}
	return int64(float64(request.Value()) / float64(m.Memory) * float64(m.Swap))
}

// CheckSwap returns why the cgroup file system at root cannot limit swap, or nil if it can.
func CheckSwap(root string) error {
	if !cgroup.At(root).V2() {
		return errors.New("this host has cgroup v1; boot it with systemd.unified_cgroup_hierarchy=1")
	}
	// The root has no files of the memory controller.
	memory, _ := filepath.Glob(filepath.Join(root, "*", "memory.max"))
	swap, _ := filepath.Glob(filepath.Join(root, "*", "memory.swap.max"))
	if len(memory) > 0 && len(swap) == 0 {
		return errors.New("the kernel does not account for swap; boot one with CONFIG_SWAP and without swapaccount=0")
	}
	return nil
}

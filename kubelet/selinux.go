package kubelet

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func seLinux(o *corev1.SELinuxOptions) *cri.SELinuxOption {
	if o == nil || *o == (corev1.SELinuxOptions{}) {
		return nil
	}
	return &cri.SELinuxOption{User: o.User, Role: o.Role, Type: o.Type, Level: o.Level}
}

// withPodLevel completes the label of a sandbox or container with the pod's SELinux level.
//
// containerd would choose a new level for a container that has other options, or whose sandbox is older
// than the confinement. It would then relabel the volumes, and lock the pod's other containers out.
func withPodLevel(label *cri.SELinuxOption, pod *corev1.Pod) *cri.SELinuxOption {
	label = cmp.Or(label, &cri.SELinuxOption{})
	if p := pod.Spec.SecurityContext; p != nil && p.SELinuxOptions != nil {
		label.Level = cmp.Or(label.Level, p.SELinuxOptions.Level)
	}
	if label.Level == "" {
		// With three of the 1,024 categories, two of a node's 110 pods collide on one node in 30,000.
		c := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(pod.UID)))).Perm(1024)[:3]
		slices.Sort(c)
		label.Level = fmt.Sprintf("s0:c%d,c%d,c%d", c[0], c[1], c[2])
	}
	return label
}

// checkSELinux returns an error if the runtime says that it would ignore a container's SELinux
// label, as containerd does unless it is configured otherwise. The type spc_t is unconfined anyway.
func (r *runtime) checkSELinux(ctx context.Context, label *cri.SELinuxOption) error {
	if label == nil || label.Type == "spc_t" {
		return nil
	}
	status, err := r.Status(ctx, &cri.StatusRequest{Verbose: true})
	if err != nil {
		return fmt.Errorf("read the runtime's configuration: %w", err)
	}
	var config struct{ EnableSelinux *bool }
	if json.Unmarshal([]byte(status.Info["config"]), &config) == nil && config.EnableSelinux != nil && !*config.EnableSelinux {
		return errors.New("seLinuxOptions would be ignored, because SELinux is off in the container runtime: remove them, or use a runtime with enable_selinux")
	}
	return nil
}

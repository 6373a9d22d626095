package kubelet

import (
	"errors"
	"fmt"

	"github.com/xebec-io/xebec/kubelet/internal/admission"
	"github.com/xebec-io/xebec/kubelet/internal/eviction"
)

// ResourcePolicy says how a node protects itself from its pods. The zero value is valid. The fields
// correspond to flags of `xebec node`, which the errors name.
type ResourcePolicy struct {
	// EvictionHard has entries such as "memory.available<500Mi" and "nodefs.available<10%". Signals
	// that it does not name keep their default thresholds.
	EvictionHard []string
	// When the runtime's disk is more than ImageGCHighPercent full, unused images are removed until
	// it is ImageGCLowPercent full. With 0 or 100, they are removed only under disk pressure.
	ImageGCHighPercent, ImageGCLowPercent int
	// PodMaxPIDs limits the threads of each pod. 0 means no limit but that for all pods together.
	PodMaxPIDs int64
	// AllowedUnsafeSysctls are the sysctls that pods may set besides the safe ones. A name may end
	// in *.
	AllowedUnsafeSysctls []string
	// SeccompDefault gives RuntimeDefault to the containers that name no seccomp profile.
	SeccompDefault bool
}

// Validate checks the policy.
func (p ResourcePolicy) Validate() error {
	if _, err := eviction.ParseThresholds(p.EvictionHard); err != nil {
		return fmt.Errorf("--eviction-hard: %w", err)
	}
	if err := admission.CheckSysctlPatterns(p.AllowedUnsafeSysctls); err != nil {
		return fmt.Errorf("--allowed-unsafe-sysctls: %w", err)
	}
	if p.ImageGCLowPercent < 0 || p.ImageGCLowPercent > p.ImageGCHighPercent || p.ImageGCHighPercent > 100 {
		return errors.New("--image-gc-low-threshold and --image-gc-high-threshold must be percentages, and the low one must not exceed the high one")
	}
	if p.PodMaxPIDs < 0 {
		return errors.New("--pod-max-pids must not be negative; use 0 for no limit")
	}
	return nil
}

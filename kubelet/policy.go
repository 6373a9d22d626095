package kubelet

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet/internal/admission"
	"github.com/xebec-io/xebec/kubelet/internal/cgroups"
	"github.com/xebec-io/xebec/kubelet/internal/cpus"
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
	// CPUManagerPolicy is "none", the default, or "static", which gives exclusive CPUs to the containers
	// of Guaranteed pods that request whole ones.
	CPUManagerPolicy string
	// ReservedCPUs, such as "0-1,4", are never exclusive. Their number replaces the cpu of
	// Config.Reserved.
	ReservedCPUs string
	// LimitedSwap lets only Burstable pods swap, in proportion to their memory requests. Without it,
	// the containers that have no memory limit can swap.
	LimitedSwap bool
}

// Validate checks the policy, and that this host can carry it out.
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
	if p.LimitedSwap {
		if err := cgroups.CheckSwap("/sys/fs/cgroup"); err != nil {
			return fmt.Errorf("--limited-swap: %w, or leave the flag out", err)
		}
	}
	if !slices.Contains([]string{"", "none", "static"}, p.CPUManagerPolicy) {
		return fmt.Errorf("--cpu-manager-policy %q: use none or static", p.CPUManagerPolicy)
	}
	_, _, err := p.cpus()
	return err
}

func (p ResourcePolicy) staticCPUs() bool { return p.CPUManagerPolicy == "static" }

// longNumber is beyond any CPU's. cpuset.Parse would fill the memory with a range up to it.
var longNumber = regexp.MustCompile(`\d{5}`)

// cpus returns the host's CPUs and the reserved ones.
func (p ResourcePolicy) cpus() (all, reserved cpuset.CPUSet, err error) {
	if all, err = cpus.OfHost(); err != nil {
		return all, reserved, err
	}
	if !longNumber.MatchString(p.ReservedCPUs) {
		reserved, err = cpuset.Parse(p.ReservedCPUs)
	}
	switch {
	case err != nil || reserved.IsEmpty() && p.ReservedCPUs != "" || !reserved.IsSubsetOf(all) || reserved.Equals(all):
		err = fmt.Errorf("--reserved-cpus %q: list some of the node's CPUs %s, such as 0 or 0-1,4, and leave at least one for pods", p.ReservedCPUs, all)
	case p.staticCPUs() && reserved.IsEmpty():
		err = errors.New("--cpu-manager-policy static needs --reserved-cpus, such as 0, so that the pods without exclusive CPUs always have one")
	}
	return all, reserved, err
}

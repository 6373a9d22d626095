package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/linux/selinux"
)

// These paths in /proc and /sys expose or modify host-wide state. They are masked or read-only
// unless the container sets procMount to Unmasked.
var (
	maskedPaths = []string{
		"/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list",
		"/proc/timer_stats", "/proc/sched_debug", "/proc/scsi", "/sys/firmware", "/sys/devices/virtual/powercap",
	}
	readonlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}
)

// containerSecurity computes the effective security context from the pod, the container and the
// image. The container's settings take precedence.
func (k *Kubelet) containerSecurity(pod *corev1.Pod, spec *corev1.Container, image *cri.Image) (*cri.LinuxContainerSecurityContext, error) {
	namespaces, err := k.namespaces(pod)
	if err != nil {
		return nil, err
	}
	p, c := pod.Spec.SecurityContext, spec.SecurityContext
	if p == nil {
		p = &corev1.PodSecurityContext{}
	}
	if c == nil {
		c = &corev1.SecurityContext{}
	}
	s := &cri.LinuxContainerSecurityContext{
		NamespaceOptions: namespaces,
		Privileged:       isTrue(c.Privileged),
		ReadonlyRootfs:   isTrue(c.ReadOnlyRootFilesystem),
		NoNewPrivs:       c.AllowPrivilegeEscalation != nil && !*c.AllowPrivilegeEscalation,
		Seccomp:          k.seccomp(cmp.Or(c.SeccompProfile, p.SeccompProfile)),
		Apparmor:         appArmor(cmp.Or(c.AppArmorProfile, annotatedAppArmor(pod, spec.Name), p.AppArmorProfile)),
		SelinuxOptions:   seLinux(cmp.Or(c.SELinuxOptions, p.SELinuxOptions)),
	}
	s.SupplementalGroups, s.SupplementalGroupsPolicy = supplementalGroups(p)
	if c.ProcMount == nil || *c.ProcMount == corev1.DefaultProcMount {
		// The thermal counters are a side channel between containers.
		thermal, _ := filepath.Glob("/sys/devices/system/cpu/cpu*/thermal_throttle")
		s.MaskedPaths, s.ReadonlyPaths = slices.Concat(maskedPaths, thermal), readonlyPaths
	}
	if c.Capabilities != nil {
		s.Capabilities = &cri.Capability{}
		for _, name := range c.Capabilities.Add {
			s.Capabilities.AddCapabilities = append(s.Capabilities.AddCapabilities, string(name))
		}
		for _, name := range c.Capabilities.Drop {
			s.Capabilities.DropCapabilities = append(s.Capabilities.DropCapabilities, string(name))
		}
	}
	return s, user(s, p, c, image)
}

// user sets the container's user and group, and enforces runAsNonRoot.
func user(s *cri.LinuxContainerSecurityContext, p *corev1.PodSecurityContext, c *corev1.SecurityContext, image *cri.Image) error {
	uid := cmp.Or(c.RunAsUser, p.RunAsUser)
	switch {
	case uid != nil:
		s.RunAsUser = &cri.Int64Value{Value: *uid}
	case image.Uid != nil || image.Username == "":
		// Name root explicitly, because the runtime rejects a group without a user.
		s.RunAsUser = &cri.Int64Value{Value: image.Uid.GetValue()}
	default:
		s.RunAsUsername = image.Username
	}
	if gid := cmp.Or(c.RunAsGroup, p.RunAsGroup); gid != nil {
		s.RunAsGroup = &cri.Int64Value{Value: *gid}
	}
	if !isTrue(cmp.Or(c.RunAsNonRoot, p.RunAsNonRoot)) {
		return nil
	}
	switch {
	case s.RunAsUser == nil:
		return fmt.Errorf("container has runAsNonRoot and image has non-numeric user (%s), cannot verify user is non-root", s.RunAsUsername)
	case uid != nil && *uid == 0:
		return errors.New("container's runAsUser breaks non-root policy")
	case s.RunAsUser.Value == 0:
		return errors.New("container has runAsNonRoot and image will run as root")
	case s.RunAsUser.Value < 0 || s.RunAsUser.Value > math.MaxInt32: // 2^32 would wrap around to root.
		return fmt.Errorf("container has runAsNonRoot and image has an invalid user id (%d)", s.RunAsUser.Value)
	}
	return nil
}

func supplementalGroups(p *corev1.PodSecurityContext) (groups []int64, policy cri.SupplementalGroupsPolicy) {
	if p.FSGroup != nil {
		groups = append(groups, *p.FSGroup)
	}
	if p.SupplementalGroupsPolicy != nil && *p.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict {
		policy = cri.SupplementalGroupsPolicy_Strict
	}
	return append(groups, p.SupplementalGroups...), policy
}

func isTrue(b *bool) bool { return b != nil && *b }

// seccomp converts a profile. A Localhost profile is a file below the directory RootDir/seccomp.
func (k *Kubelet) seccomp(p *corev1.SeccompProfile) *cri.SecurityProfile {
	if p == nil && k.Policy.SeccompDefault {
		p = &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}
	}
	if p == nil || p.Type == corev1.SeccompProfileTypeUnconfined {
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Unconfined}
	}
	if p.Type == corev1.SeccompProfileTypeLocalhost && p.LocalhostProfile != nil {
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Localhost, LocalhostRef: filepath.Join(k.RootDir, "seccomp", *p.LocalhostProfile)}
	}
	return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_RuntimeDefault}
}

func appArmor(p *corev1.AppArmorProfile) *cri.SecurityProfile {
	switch {
	case p == nil:
		return nil
	case p.Type == corev1.AppArmorProfileTypeUnconfined:
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Unconfined}
	case p.Type == corev1.AppArmorProfileTypeLocalhost && p.LocalhostProfile != nil:
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Localhost, LocalhostRef: *p.LocalhostProfile}
	}
	return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_RuntimeDefault}
}

// annotatedAppArmor returns the profile that the deprecated annotation names for a container, or
// nil.
func annotatedAppArmor(pod *corev1.Pod, container string) *corev1.AppArmorProfile {
	value := pod.Annotations[corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+container]
	if name, ok := strings.CutPrefix(value, corev1.DeprecatedAppArmorBetaProfileNamePrefix); ok {
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeLocalhost, LocalhostProfile: &name}
	}
	switch value {
	case "":
		return nil
	case corev1.DeprecatedAppArmorBetaProfileNameUnconfined:
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeUnconfined}
	}
	return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeRuntimeDefault}
}

// namespaces returns which Linux namespaces the pod shares with the node and among its containers.
func (k *Kubelet) namespaces(pod *corev1.Pod) (_ *cri.NamespaceOption, err error) {
	n := &cri.NamespaceOption{Network: cri.NamespaceMode_POD, Ipc: cri.NamespaceMode_POD, Pid: cri.NamespaceMode_CONTAINER}
	if pod.Spec.HostNetwork {
		n.Network = cri.NamespaceMode_NODE
	}
	if pod.Spec.HostIPC {
		n.Ipc = cri.NamespaceMode_NODE
	}
	if pod.Spec.HostPID {
		n.Pid = cri.NamespaceMode_NODE
	} else if isTrue(pod.Spec.ShareProcessNamespace) {
		n.Pid = cri.NamespaceMode_POD
	}
	if wantsUserNamespace(pod) {
		n.UsernsOptions, err = k.userns.Namespace(pod.UID)
	}
	return n, err
}

// sandboxSecurity returns the security context of the pod's pause process.
func (k *Kubelet) sandboxSecurity(pod *corev1.Pod) (*cri.LinuxSandboxSecurityContext, error) {
	namespaces, err := k.namespaces(pod)
	if err != nil {
		return nil, err
	}
	s := &cri.LinuxSandboxSecurityContext{
		NamespaceOptions: namespaces,
		Seccomp:          &cri.SecurityProfile{ProfileType: cri.SecurityProfile_RuntimeDefault},
	}
	if p := pod.Spec.SecurityContext; p != nil {
		s.SelinuxOptions = seLinux(p.SELinuxOptions)
		s.SupplementalGroups, s.SupplementalGroupsPolicy = supplementalGroups(p)
		if p.RunAsUser != nil {
			s.RunAsUser = &cri.Int64Value{Value: *p.RunAsUser}
		}
		if p.RunAsUser != nil && p.RunAsGroup != nil {
			s.RunAsGroup = &cri.Int64Value{Value: *p.RunAsGroup}
		}
	}
	if selinux.Enabled() {
		s.SelinuxOptions = withPodLevel(s.SelinuxOptions, pod)
	}
	// The runtime creates a privileged container only if this configuration is privileged too.
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		s.Privileged = s.Privileged || c.SecurityContext != nil && isTrue(c.SecurityContext.Privileged)
	}
	for _, c := range pod.Spec.EphemeralContainers {
		s.Privileged = s.Privileged || c.SecurityContext != nil && isTrue(c.SecurityContext.Privileged)
	}
	return s, nil
}

package kubelet

import (
	"cmp"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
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

// supported rejects a pod that requests isolation this kubelet cannot provide. Pod Security allows
// a pod with a user namespace to run as root, so ignoring hostUsers would give it root on the node.
//
// The pod stays Pending with the reason in its status. If it were marked Failed, its controller
// would replace it in a tight loop.
func supported(pod *corev1.Pod) error {
	if pod.Spec.HostUsers != nil && !*pod.Spec.HostUsers {
		return errors.New("this node does not support user namespaces: remove hostUsers: false from the pod")
	}
	return nil
}

// containerSecurity computes the effective security context from the pod, the container and the
// image. The container's settings take precedence.
func containerSecurity(pod *corev1.Pod, spec *corev1.Container, image *cri.Image) (*cri.LinuxContainerSecurityContext, error) {
	p, c := pod.Spec.SecurityContext, spec.SecurityContext
	if p == nil {
		p = &corev1.PodSecurityContext{}
	}
	if c == nil {
		c = &corev1.SecurityContext{}
	}
	s := &cri.LinuxContainerSecurityContext{
		NamespaceOptions:   namespaces(pod),
		Privileged:         isTrue(c.Privileged),
		ReadonlyRootfs:     isTrue(c.ReadOnlyRootFilesystem),
		NoNewPrivs:         c.AllowPrivilegeEscalation != nil && !*c.AllowPrivilegeEscalation,
		SupplementalGroups: p.SupplementalGroups,
		Seccomp:            seccomp(cmp.Or(c.SeccompProfile, p.SeccompProfile)),
		Apparmor:           appArmor(cmp.Or(c.AppArmorProfile, p.AppArmorProfile)),
	}
	if p.FSGroup != nil {
		s.SupplementalGroups = append(s.SupplementalGroups[:len(s.SupplementalGroups):len(s.SupplementalGroups)], *p.FSGroup)
	}
	if p.SupplementalGroupsPolicy != nil && *p.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict {
		s.SupplementalGroupsPolicy = cri.SupplementalGroupsPolicy_Strict
	}
	if c.ProcMount == nil || *c.ProcMount == corev1.DefaultProcMount {
		s.MaskedPaths, s.ReadonlyPaths = maskedPaths, readonlyPaths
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
	case image.Uid != nil:
		s.RunAsUser = &cri.Int64Value{Value: image.Uid.Value}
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
	case s.RunAsUser != nil && s.RunAsUser.Value == 0:
		return errors.New("container has runAsNonRoot and image will run as root")
	case s.RunAsUser == nil && s.RunAsUsername != "":
		return fmt.Errorf("container has runAsNonRoot and image has non-numeric user (%s), cannot verify user is non-root", s.RunAsUsername)
	case s.RunAsUser == nil:
		return errors.New("container has runAsNonRoot and image will run as root")
	}
	return nil
}

func isTrue(b *bool) bool { return b != nil && *b }

func seccomp(p *corev1.SeccompProfile) *cri.SecurityProfile {
	if p == nil || p.Type == corev1.SeccompProfileTypeUnconfined {
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Unconfined}
	}
	if p.Type == corev1.SeccompProfileTypeLocalhost && p.LocalhostProfile != nil {
		return &cri.SecurityProfile{ProfileType: cri.SecurityProfile_Localhost, LocalhostRef: *p.LocalhostProfile}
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

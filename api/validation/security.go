package validation

import (
	"fmt"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/component-helpers/node/util/sysctl"
)

// isTrue reads an optional boolean field of a struct that may be nil.
func isTrue[T any](part *T, of func(*T) *bool) bool {
	return part != nil && of(part) != nil && *of(part)
}

// podSecurity validates a pod's host namespaces and its security context.
func podSecurity(path *field.Path, spec *corev1.PodSpec) (errs field.ErrorList) {
	if spec.HostPID && spec.ShareProcessNamespace != nil && *spec.ShareProcessNamespace {
		errs = append(errs, field.Invalid(path.Child("shareProcessNamespace"), true, "ShareProcessNamespace and HostPID cannot both be enabled"))
	}
	if spec.HostUsers != nil && !*spec.HostUsers {
		// A pod with its own user namespace cannot use the host's other namespaces.
		const message = "when `hostUsers` is false"
		for _, f := range []struct {
			name string
			set  bool
		}{{"hostNetwork", spec.HostNetwork}, {"HostPID", spec.HostPID}, {"HostIPC", spec.HostIPC}} {
			if f.set {
				errs = append(errs, field.Forbidden(path.Child(f.name), message))
			}
		}
		for at, c := range containers(path, spec) {
			if len(c.VolumeDevices) > 0 {
				errs = append(errs, field.Forbidden(at.Child("volumeDevices"), message))
			}
		}
	}
	errs = append(errs, operatingSystem(path, spec)...)
	s, path := spec.SecurityContext, path.Child("securityContext")
	if s == nil {
		return errs
	}
	errs = append(errs, userAndGroup(path, s.RunAsUser, s.RunAsGroup)...)
	if s.FSGroup != nil {
		errs = append(errs, invalid(path.Child("fsGroup"), *s.FSGroup, validation.IsValidGroupID(*s.FSGroup))...)
	}
	for i, group := range s.SupplementalGroups {
		errs = append(errs, invalid(path.Child("supplementalGroups").Index(i), group, validation.IsValidGroupID(group))...)
	}
	errs = append(errs, sysctls(path.Child("sysctls"), s.Sysctls, spec)...)
	if p := s.FSGroupChangePolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("fsGroupChangePolicy"), *p, corev1.FSGroupChangeAlways, corev1.FSGroupChangeOnRootMismatch)...)
	}
	if p := s.SupplementalGroupsPolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("supplementalGroupsPolicy"), *p, corev1.SupplementalGroupsPolicyMerge, corev1.SupplementalGroupsPolicyStrict)...)
	}
	if p := s.SELinuxChangePolicy; p != nil {
		errs = append(errs, supportedValue(path.Child("seLinuxChangePolicy"), *p, corev1.SELinuxChangePolicyMountOption, corev1.SELinuxChangePolicyRecursive)...)
	}
	errs = append(errs, seccompProfile(path.Child("seccompProfile"), s.SeccompProfile)...)
	return append(errs, appArmorProfile(path.Child("appArmorProfile"), s.AppArmorProfile)...)
}

func containerSecurity(path *field.Path, s *corev1.SecurityContext, spec *corev1.PodSpec) field.ErrorList {
	if s == nil {
		return nil
	}
	errs := userAndGroup(path, s.RunAsUser, s.RunAsGroup)
	if s.ProcMount != nil {
		errs = append(errs, supportedValue(path.Child("procMount"), *s.ProcMount, corev1.DefaultProcMount, corev1.UnmaskedProcMount)...)
		if *s.ProcMount == corev1.UnmaskedProcMount && (spec.HostUsers == nil || *spec.HostUsers) {
			errs = append(errs, field.Invalid(path.Child("procMount"), *s.ProcMount, "`hostUsers` must be false to use `Unmasked`"))
		}
	}
	if s.AllowPrivilegeEscalation != nil && !*s.AllowPrivilegeEscalation {
		if s.Privileged != nil && *s.Privileged {
			errs = append(errs, field.Invalid(path, s, "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"))
		}
		if s.Capabilities != nil {
			for _, c := range s.Capabilities.Add {
				if c == "CAP_SYS_ADMIN" {
					errs = append(errs, field.Invalid(path, s, "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"))
				}
			}
		}
	}
	errs = append(errs, seccompProfile(path.Child("seccompProfile"), s.SeccompProfile)...)
	return append(errs, appArmorProfile(path.Child("appArmorProfile"), s.AppArmorProfile)...)
}

func userAndGroup(path *field.Path, user, group *int64) (errs field.ErrorList) {
	if user != nil {
		errs = append(errs, invalid(path.Child("runAsUser"), *user, validation.IsValidUserID(*user))...)
	}
	if group != nil {
		errs = append(errs, invalid(path.Child("runAsGroup"), *group, validation.IsValidGroupID(*group))...)
	}
	return errs
}

const maxSysctlName = 253

var sysctlName = regexp.MustCompile(`^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$`)

// sysctls validates a pod's sysctls. One in a namespace that the pod shares with the host would
// affect the host.
func sysctls(path *field.Path, list []corev1.Sysctl, spec *corev1.PodSpec) (errs field.ErrorList) {
	seen := map[string]bool{}
	for i, s := range list {
		at := path.Index(i).Child("name")
		switch {
		case s.Name == "":
			errs = append(errs, field.Required(at, ""))
		case len(s.Name) > maxSysctlName || !sysctlName.MatchString(s.Name):
			errs = append(errs, field.Invalid(at, s.Name, fmt.Sprintf("must have at most %d characters and match regex %s", maxSysctlName, sysctlName)))
		case seen[s.Name]:
			errs = append(errs, field.Duplicate(at, s.Name))
		}
		seen[s.Name] = true
		switch of, _, _ := sysctl.GetNamespace(s.Name); {
		case of == sysctl.NetNamespace && spec.HostNetwork:
			errs = append(errs, field.Invalid(at, s.Name, "may not be specified when 'hostNetwork' is true"))
		case of == sysctl.IPCNamespace && spec.HostIPC:
			errs = append(errs, field.Invalid(at, s.Name, "may not be specified when 'hostIPC' is true"))
		}
	}
	return errs
}

func seccompProfile(path *field.Path, p *corev1.SeccompProfile) (errs field.ErrorList) {
	if p == nil {
		return nil
	}
	if p.Type == "" {
		errs = append(errs, field.Required(path.Child("type"), "type is required when seccompProfile is set"))
	} else {
		errs = append(errs, supportedValue(path.Child("type"), p.Type,
			corev1.SeccompProfileTypeLocalhost, corev1.SeccompProfileTypeRuntimeDefault, corev1.SeccompProfileTypeUnconfined)...)
	}
	at, local := path.Child("localhostProfile"), p.Type == corev1.SeccompProfileTypeLocalhost
	switch {
	case local && p.LocalhostProfile == nil:
		errs = append(errs, field.Required(at, "must be set when seccomp type is Localhost"))
	case local:
		errs = append(errs, localPath(at, *p.LocalhostProfile)...)
	case p.LocalhostProfile != nil:
		errs = append(errs, field.Invalid(at, p, "can only be set when seccomp type is Localhost"))
	}
	return errs
}

const longestPath = 4095

func appArmorProfile(path *field.Path, p *corev1.AppArmorProfile) (errs field.ErrorList) {
	if p == nil {
		return nil
	}
	if p.Type == "" {
		return field.ErrorList{field.Required(path.Child("type"), "type is required when appArmorProfile is set")}
	}
	errs = supportedValue(path.Child("type"), p.Type,
		corev1.AppArmorProfileTypeLocalhost, corev1.AppArmorProfileTypeRuntimeDefault, corev1.AppArmorProfileTypeUnconfined)
	at := path.Child("localhostProfile")
	if p.Type != corev1.AppArmorProfileTypeLocalhost {
		if p.LocalhostProfile != nil && len(errs) == 0 {
			errs = append(errs, field.Invalid(at, *p.LocalhostProfile, "can only be set when AppArmor type is Localhost"))
		}
		return errs
	}
	if p.LocalhostProfile == nil || *p.LocalhostProfile == "" {
		return append(errs, field.Required(at, "must be set when AppArmor type is Localhost"))
	}
	if strings.TrimSpace(*p.LocalhostProfile) != *p.LocalhostProfile {
		errs = append(errs, field.Invalid(at, *p.LocalhostProfile, "must not be padded with whitespace"))
	}
	if len(*p.LocalhostProfile) > longestPath {
		errs = append(errs, field.TooLong(at, "", longestPath))
	}
	return errs
}

// operatingSystem rejects, for a pod that sets spec.os, the fields of the other operating system.
func operatingSystem(path *field.Path, spec *corev1.PodSpec) (errs field.ErrorList) {
	if spec.OS == nil {
		return nil
	}
	if spec.OS.Name == "" {
		return field.ErrorList{field.Required(path.Child("os", "name"), "")}
	}
	if errs = supportedValue(path.Child("os"), spec.OS.Name, corev1.Linux, corev1.Windows); len(errs) > 0 {
		return errs
	}
	forbid := func(at *field.Path, name string, set bool) {
		if set && spec.OS.Name == corev1.Linux {
			errs = append(errs, field.Forbidden(at.Child(name), "windows options cannot be set for a linux pod"))
		} else if set {
			errs = append(errs, field.Forbidden(at.Child(name), "cannot be set for a windows pod"))
		}
	}
	at, s := path.Child("securityContext"), spec.SecurityContext
	if s == nil {
		s = &corev1.PodSecurityContext{}
	}
	if spec.OS.Name == corev1.Linux {
		forbid(at, "windowsOptions", s.WindowsOptions != nil)
	} else {
		forbid(at, "appArmorProfile", s.AppArmorProfile != nil)
		forbid(at, "seLinuxOptions", s.SELinuxOptions != nil)
		forbid(at, "seccompProfile", s.SeccompProfile != nil)
		forbid(at, "fsGroup", s.FSGroup != nil)
		forbid(at, "fsGroupChangePolicy", s.FSGroupChangePolicy != nil)
		forbid(at, "sysctls", len(s.Sysctls) > 0)
		forbid(at, "runAsUser", s.RunAsUser != nil)
		forbid(at, "runAsGroup", s.RunAsGroup != nil)
		forbid(at, "supplementalGroups", s.SupplementalGroups != nil)
		forbid(at, "supplementalGroupsPolicy", s.SupplementalGroupsPolicy != nil)
		forbid(at, "seLinuxChangePolicy", s.SELinuxChangePolicy != nil)
		forbid(path, "hostUsers", spec.HostUsers != nil)
		forbid(path, "hostPID", spec.HostPID)
		forbid(path, "hostIPC", spec.HostIPC)
		forbid(path, "shareProcessNamespace", spec.ShareProcessNamespace != nil)
		forbid(path, "resources", spec.Resources != nil)
	}
	for c, container := range containers(path, spec) {
		at, s := c.Child("securityContext"), container.SecurityContext
		switch {
		case s == nil:
		case spec.OS.Name == corev1.Linux:
			forbid(at, "windowsOptions", s.WindowsOptions != nil)
		default:
			forbid(at, "appArmorProfile", s.AppArmorProfile != nil)
			forbid(at, "seLinuxOptions", s.SELinuxOptions != nil)
			forbid(at, "seccompProfile", s.SeccompProfile != nil)
			forbid(at, "capabilities", s.Capabilities != nil)
			forbid(at, "readOnlyRootFilesystem", s.ReadOnlyRootFilesystem != nil)
			forbid(at, "privileged", s.Privileged != nil)
			forbid(at, "allowPrivilegeEscalation", s.AllowPrivilegeEscalation != nil)
			forbid(at, "procMount", s.ProcMount != nil)
			forbid(at, "runAsUser", s.RunAsUser != nil)
			forbid(at, "runAsGroup", s.RunAsGroup != nil)
		}
	}
	return errs
}

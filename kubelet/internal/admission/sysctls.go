package admission

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/node/util/sysctl"
)

// safeSysctls cannot affect other pods or the node. The list matches upstream's.
var safeSysctls = []string{
	"kernel.shm_rmid_forced",
	"net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports", "net.ipv4.ip_unprivileged_port_start",
	"net.ipv4.ping_group_range",
	"net.ipv4.tcp_fin_timeout", "net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time",
	"net.ipv4.tcp_notsent_lowat", "net.ipv4.tcp_rmem", "net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_syncookies",
	"net.ipv4.tcp_wmem",
}

// CheckSysctlPatterns validates the names of unsafe sysctls to allow. A name may end in *.
func CheckSysctlPatterns(patterns []string) error {
	for _, pattern := range patterns {
		namespace, _, _ := sysctl.GetNamespace(pattern)
		if namespace == sysctl.UnknownNamespace || strings.Contains(strings.TrimSuffix(pattern, "*"), "*") {
			return fmt.Errorf("%q: want a sysctl that belongs to a namespace, or a prefix such as net.* or kernel.msg*", pattern)
		}
	}
	return nil
}

func checkSysctls(pod *corev1.Pod, unsafe []string) *Rejection {
	if pod.Spec.SecurityContext == nil {
		return nil
	}
	for _, s := range pod.Spec.SecurityContext.Sysctls {
		namespace, name, _ := sysctl.GetNamespace(s.Name)
		allowed := slices.ContainsFunc(slices.Concat(safeSysctls, unsafe), func(pattern string) bool {
			_, text, prefix := sysctl.GetNamespace(pattern)
			return name == text || prefix && strings.HasPrefix(name, text)
		})
		onHost := map[sysctl.Namespace]bool{
			sysctl.IPCNamespace: pod.Spec.HostIPC, sysctl.NetNamespace: pod.Spec.HostNetwork, sysctl.UTSNamespace: pod.Spec.HostNetwork,
			sysctl.UserNamespace: pod.Spec.HostUsers == nil || *pod.Spec.HostUsers,
		}
		if !allowed {
			return &Rejection{"SysctlForbidden", fmt.Sprintf("forbidden sysctl: %q not allowlisted; see the node's --allowed-unsafe-sysctls", name)}
		}
		if onHost[namespace] {
			return &Rejection{"SysctlForbidden", fmt.Sprintf("forbidden sysctl: %q not allowed with host %s enabled", name, namespace)}
		}
	}
	return nil
}

package kubelet

import (
	"cmp"
	"net/http"

	"github.com/xebec-io/xebec/kubelet/internal/server"
)

// serveConfig reports the settings in effect, as the fields of upstream's KubeletConfiguration that
// have a counterpart here.
func (k *Kubelet) serveConfig(w http.ResponseWriter, r *http.Request) {
	node, _ := k.observeNode(r.Context()) // A signal that cannot be measured is left out.
	driver := "cgroupfs"
	if k.CgroupSlice != "" {
		driver = "systemd"
	}
	type object = map[string]any
	swap := object{}
	if k.Policy.LimitedSwap {
		swap["swapBehavior"] = "LimitedSwap"
	}
	server.WriteJSON(w, object{"kubeletconfig": object{
		"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",

		"authentication": object{"anonymous": object{"enabled": false}, "webhook": object{"enabled": true}},
		"authorization":  object{"mode": "Webhook"},

		"clusterDNS": k.ClusterDNS, "clusterDomain": k.ClusterDomain, "resolvConf": k.resolvConf(),
		"containerRuntimeEndpoint": k.RuntimeEndpoint, "podLogsDir": k.LogDir, "containerLogMaxFiles": maxLogFiles,

		"cgroupDriver": driver, "cgroupRoot": k.cgroups.Root(), "cgroupsPerQOS": true, "enforceNodeAllocatable": []string{"pods"},
		"maxPods": k.MaxPods, "podPidsLimit": cmp.Or(k.Policy.PodMaxPIDs, -1), "systemReserved": k.Reserved,
		"cpuManagerPolicy": cmp.Or(k.Policy.CPUManagerPolicy, "none"), "reservedSystemCPUs": k.Policy.ReservedCPUs, "memorySwap": swap,
		"evictionHard": k.thresholds.Amounts(node), "allowedUnsafeSysctls": k.Policy.AllowedUnsafeSysctls, "seccompDefault": k.Policy.SeccompDefault,
		"imageGCHighThresholdPercent": cmp.Or(k.Policy.ImageGCHighPercent, 100), "imageGCLowThresholdPercent": k.Policy.ImageGCLowPercent,

		"shutdownGracePeriod": (shutdownGrace + criticalShutdownGrace).String(), "shutdownGracePeriodCriticalPods": criticalShutdownGrace.String(),
	}})
}

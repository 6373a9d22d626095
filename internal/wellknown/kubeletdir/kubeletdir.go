// Package kubeletdir names what is in the kubelet's root directory, for the kubelet and for the code
// that installs and purges a node. Each name is relative to that directory.
package kubeletdir

// Directories that other software writes to as well.
const (
	Pods           = "pods"
	Plugins        = "plugins"
	PluginRegistry = "plugins_registry"
	// BuiltInVolumes holds the data of the built-in CSI driver. Only that driver and an explicit
	// request of the user may remove it.
	BuiltInVolumes = Plugins + "/volumes.xebec.io"
)

// The kubelet's own state. Add a new name to State too.
const (
	DevicePlugins  = "device-plugins"
	PodResources   = "pod-resources"
	ImagePulls     = "image-pulls"
	PodCIDRs       = "pod-cidrs.json"
	LogStore       = "xebec-logs"               // a volume of the logs add-on
	MetricsHistory = "xebec-metrics"            // of the metrics add-on
	Staging        = Plugins + "/kubernetes.io" // mount points of volumes that pods share
)

// State returns the names of the kubelet's own state, which purging a node removes.
func State() []string {
	return []string{DevicePlugins, PodResources, ImagePulls, PodCIDRs, LogStore, MetricsHistory, Staging}
}

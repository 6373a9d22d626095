package federationapi

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Report is what a member says about itself. The hub checks it, copies it to the member's
// ClusterProfile, and answers in the status.
type Report struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   ReportSpec   `json:"spec"`
	Status ReportStatus `json:"status,omitzero"`
}

// ReportSpec is written by the member.
type ReportSpec struct {
	ClusterID  types.UID `json:"clusterID,omitempty"` // the UID of its namespace kube-system
	Ranges     Ranges    `json:"ranges,omitzero"`
	Kubernetes string    `json:"kubernetes,omitempty"`
	Nodes      int       `json:"nodes,omitempty"`
	ReadyNodes int       `json:"readyNodes,omitempty"`
	// Allocatable and Free are the CPU, memory and pods of the nodes that accept ordinary pods.
	Allocatable corev1.ResourceList `json:"allocatable,omitempty"`
	Free        corev1.ResourceList `json:"free,omitempty"`
	Leaving     bool                `json:"leaving,omitempty"`
}

// ReportStatus is the hub's answer to one generation of a Report.
type ReportStatus struct {
	ObservedGeneration int64  `json:"observedGeneration,omitempty"`
	Refusal            string `json:"refusal,omitempty"`
}

// Ranges are a member's addresses. They are empty for a member that has joined for placement only.
type Ranges struct {
	Pods     []netip.Prefix `json:"pods,omitempty"`
	Services []netip.Prefix `json:"services,omitempty"`
}

// All returns the ranges of pods and of Services.
func (r Ranges) All() []netip.Prefix { return slices.Concat(r.Pods, r.Services) }

// ClusterProfile is a member in the Cluster Inventory API. The types are repeated here because that
// API's own package imports controller-runtime. Only the hub writes it.
type ClusterProfile struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec   ProfileSpec   `json:"spec"`
	Status ProfileStatus `json:"status,omitzero"`
}

// ProfileSpec names the member and its manager.
type ProfileSpec struct {
	DisplayName    string `json:"displayName,omitempty"`
	ClusterManager struct {
		Name string `json:"name"`
	} `json:"clusterManager"`
}

// Manager is the cluster manager of this federation's ClusterProfiles, and the value of their
// ManagerLabel.
const (
	Manager      = "xebec"
	ManagerLabel = "x-k8s.io/cluster-manager"
)

// ProfileStatus has a member's health and properties.
type ProfileStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
	Version    struct {
		Kubernetes string `json:"kubernetes,omitempty"`
	} `json:"version,omitzero"`
	Properties []Property `json:"properties,omitempty"`
}

// Property is a named fact about a member.
type Property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// The conditions of a ClusterProfile.
const (
	Joined     = "Joined"              // the hub has accepted the member's identity and ranges
	Connected  = "ControlPlaneHealthy" // the agent reaches both its own API server and the hub
	NodesReady = "NodesReady"          // at least one node is ready
)

// The properties of a ClusterProfile. Lists are separated by commas.
const (
	ClusterIDProperty     = "cluster.clusterset.k8s.io"
	PodRangesProperty     = "pod-ranges." + Group
	ServiceRangesProperty = "service-ranges." + Group
	NodesProperty         = "nodes." + Group
	ReadyNodesProperty    = "ready-nodes." + Group
)

// AllocatableProperty returns the name of the property with a member's total of a resource.
func AllocatableProperty(r corev1.ResourceName) string {
	return "allocatable-" + string(r) + "." + Group
}

// FreeProperty returns the name of the property with what no pod has requested of a resource.
func FreeProperty(r corev1.ResourceName) string { return "free-" + string(r) + "." + Group }

// Is reports whether a condition is true.
func (p *ClusterProfile) Is(condition string) bool {
	return meta.IsStatusConditionTrue(p.Status.Conditions, condition)
}

// Property returns the value of a property, or "".
func (p *ClusterProfile) Property(name string) string {
	for _, property := range p.Status.Properties {
		if property.Name == name {
			return property.Value
		}
	}
	return ""
}

// Ranges returns the ranges that the hub has accepted. Those of joined members do not overlap.
func (p *ClusterProfile) Ranges() Ranges {
	return Ranges{Pods: ParseRanges(p.Property(PodRangesProperty)), Services: ParseRanges(p.Property(ServiceRangesProperty))}
}

// ParseRanges returns the valid ranges of a list with commas.
func ParseRanges(text string) (list []netip.Prefix) {
	for item := range strings.SplitSeq(text, ",") {
		if p, err := netip.ParsePrefix(strings.TrimSpace(item)); err == nil {
			list = append(list, p)
		}
	}
	return list
}

// FormatRanges is the inverse of ParseRanges. It clears the host bits.
func FormatRanges(list []netip.Prefix) string {
	var texts []string
	for _, p := range list {
		texts = append(texts, p.Masked().String())
	}
	return strings.Join(texts, ",")
}

// Covers reports whether p lies within one of the ranges.
func Covers(ranges []netip.Prefix, p netip.Prefix) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(p.Addr()) && r.Bits() <= p.Bits() })
}

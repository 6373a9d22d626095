package importedimage

import (
	"slices"

	oci "github.com/opencontainers/image-spec/specs-go/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

// receives reports whether a node can take images now. node may be nil.
func receives(node *corev1.Node) bool {
	return node != nil && condition.NodeReady(node) && condition.OfNode(node, corev1.NodeDiskPressure).Status != corev1.ConditionTrue
}

// missing returns the images that a node needs, by name. Other imported content under a name stays:
// it may be newer than the record, since an import reaches the nodes first and is not always
// recorded.
func missing(records map[string]ociimage.Record, architecture string, have []ociimage.Stored) map[string]oci.Descriptor {
	needed := map[string]oci.Descriptor{}
	for name, record := range records {
		target, ok := record.TargetFor(architecture)
		if ok && !slices.ContainsFunc(have, func(s ociimage.Stored) bool { return s.Name == name && s.Pinned }) {
			needed[name] = target
		}
	}
	return needed
}

// canSend reports whether a node may have the blobs that another one needs. A node keeps only those
// of its own platform.
func canSend(from, to *corev1.Node) bool {
	return from.Name != to.Name && condition.NodeReady(from) && from.Status.NodeInfo.Architecture == to.Status.NodeInfo.Architecture
}

// withdraws reports whether a change removes or replaces a record. Either ConfigMap may be nil.
func withdraws(old, new *corev1.ConfigMap) bool {
	if old == nil || new == nil {
		return old != nil
	}
	for key, record := range old.Data {
		if new.Data[key] != record {
			return true
		}
	}
	return false
}

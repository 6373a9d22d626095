package write

import (
	"slices"

	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// movesVolume reports whether an update may change the immutable fields of a PersistentVolume or a
// claim. The masters' volume controller moves a volume by one such write. Deleting and recreating
// the objects instead would race with the reclaim policy and with StatefulSets.
func movesVolume(t *Target) bool {
	return t.User != nil && t.User.Name == volumeid.ControllerUser && slices.Contains(t.User.Groups, identity.InProcess) &&
		t.Subresource == "" && t.Resource.Group == "" && (t.Resource.Kind == "PersistentVolume" || t.Resource.Kind == "PersistentVolumeClaim")
}

// Package volumeid holds the names and handles of the built-in volume driver. The driver issues
// them, and the API server reads from them which node may write an object.
package volumeid

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

const (
	// Driver is the name of the CSI driver.
	Driver = "volumes.xebec.io"
	// TopologyKey is the label whose value is the name of a node.
	TopologyKey = Driver + "/node"
	// CreatorAnnotation names the node that has created a PersistentVolume.
	CreatorAnnotation = Driver + "/created-by-node"
	// KeepDeleted, on a StorageClass, is how long its volumes are kept after their claim's deletion.
	// It lacks the driver's prefix, under which an older release rejects what it does not know.
	KeepDeleted = "xebec.io/keep-deleted-volumes"
	// ControllerUser is the user of the masters' controller that backs up and moves volumes.
	ControllerUser = "system:xebec-volumes"
	// RunPath, on a kubelet's port and followed by NAMESPACE/POD/CONTAINER, runs a backup's commands.
	RunPath = "/xebec/v1/run/"
)

// ID is the parsed handle of a volume or a snapshot. It says where the data is: NAME@NODE for a
// directory in that node's pool, and NAME@SERVER:/SHARE for a directory on an NFS server.
type ID struct {
	Name          string
	Node          string // empty for NFS
	Server, Share string
}

// safeName matches the names that can be used as they are for a directory.
var safeName = regexp.MustCompile(`^[a-z0-9][a-z0-9_.-]{0,62}$`)

// NameFor returns the directory name for the name in a request, which may be any text.
func NameFor(requested string) string {
	if safeName.MatchString(requested) {
		return requested
	}
	return fmt.Sprintf("%.20x", sha256.Sum256([]byte(requested)))
}

// Parse reports false for a handle that the driver cannot have issued.
func Parse(handle string) (ID, bool) {
	name, place, _ := strings.Cut(handle, "@")
	if !safeName.MatchString(name) || place == "" {
		return ID{}, false
	}
	if server, share, ok := strings.Cut(place, ":/"); ok {
		return ID{Name: name, Server: server, Share: "/" + share}, server != ""
	}
	return ID{Name: name, Node: place}, true
}

// OnNFS reports whether the data is on an NFS server.
func (id ID) OnNFS() bool { return id.Server != "" }

func (id ID) String() string {
	if id.OnNFS() {
		return id.Name + "@" + id.Server + ":" + id.Share
	}
	return id.Name + "@" + id.Node
}

// CapacityName returns the name of a node's CSIStorageCapacity for a class.
func CapacityName(node, class string) string {
	return fmt.Sprintf("xebec-%.8x", sha256.Sum256([]byte(node+"/"+class)))
}

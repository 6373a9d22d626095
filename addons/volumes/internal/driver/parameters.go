package driver

import (
	"cmp"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/linux/mount"
)

// kindNFS is the third value of the parameter "type", beside the kinds of a pool.
const kindNFS pool.Kind = "nfs"

// The parameters by which a provisioner names the claim.
const (
	ClaimNameParameter      = "csi.storage.k8s.io/pvc/name"
	ClaimNamespaceParameter = "csi.storage.k8s.io/pvc/namespace"
)

const (
	defaultBytes      = 1 << 30
	defaultFilesystem = "ext4"
)

// parameters are those of a StorageClass.
type parameters struct {
	kind          pool.Kind
	server, share string
	claim, pool   string
}

func kindOf(given map[string]string) pool.Kind {
	return cmp.Or(pool.Kind(given["type"]), pool.Directory)
}

func parseParameters(given map[string]string) (parameters, error) {
	p := parameters{kind: kindOf(given), server: given["server"], share: path.Clean(given["share"])}
	if name := given[ClaimNameParameter]; name != "" {
		p.claim = given[ClaimNamespaceParameter] + "/" + name
	}
	known := []string{"type", ClaimNameParameter, ClaimNamespaceParameter, "csi.storage.k8s.io/pv/name"}
	switch p.kind {
	case pool.Directory, pool.Image:
		known = append(known, "pool")
		if name := given["pool"]; name != "" && len(validation.IsDNS1123Label(name)) > 0 {
			return p, failf(codes.InvalidArgument, "the pool %q is not a name: use lower-case letters, digits and dashes, and mount its disk at pools/NAME among the node's volumes", name)
		}
		p.pool = given["pool"]
	case kindNFS:
		known = append(known, "server", "share")
		if p.server == "" || strings.ContainsAny(p.server, "/, \t\n") || !path.IsAbs(p.share) {
			return p, failf(codes.InvalidArgument, "a class of type nfs needs the parameters server (a name or address) and share (an absolute path), but has %q and %q", p.server, given["share"])
		}
	default:
		return p, failf(codes.InvalidArgument, "the class has the unknown type %q: use directory, fixed or nfs", p.kind)
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if !slices.Contains(known, name) {
			return p, failf(codes.InvalidArgument, "a class of type %s has no parameter %q: remove it", p.kind, name)
		}
	}
	return p, nil
}

// checkCapability returns an error if a volume of the kind cannot be used in the way that c asks.
func checkCapability(kind pool.Kind, c *csi.VolumeCapability) error {
	if c.GetBlock() == nil && c.GetMount() == nil {
		return failf(codes.InvalidArgument, "the request has no volume capability with an access type")
	}
	switch c.GetAccessMode().GetMode() {
	case csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY,
		csi.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER,
		csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER:
		if kind != kindNFS {
			return failf(codes.InvalidArgument, "a local volume is on one node, so it cannot be ReadWriteMany or ReadOnlyMany: "+
				"use ReadWriteOnce, which the pods of one node can share, or a class of type nfs")
		}
	}
	filesystem := c.GetMount().GetFsType()
	_, supported := pool.Filesystems[filesystem]
	_, data := mount.ParseOptions(c.GetMount().GetMountFlags())
	switch {
	case c.GetBlock() != nil && kind != pool.Image:
		return failf(codes.InvalidArgument, "a volume of type %s cannot have volumeMode Block: use the class local-fixed", kind)
	case kind == pool.Image && filesystem != "" && !supported:
		return failf(codes.InvalidArgument, "the file system %q is not supported: use ext4 or xfs", filesystem)
	case kind == pool.Directory && filesystem != "", kind == kindNFS && filesystem != "" && filesystem != "nfs":
		return failf(codes.InvalidArgument, "a volume of type %s cannot be formatted with %s: remove fsType, or use type fixed", kind, filesystem)
	case kind == pool.Directory && len(data) > 0:
		return failf(codes.InvalidArgument, "a directory has no file system of its own, so the mount option %q cannot apply: remove it, or use type fixed", data[0])
	}
	return nil
}

// sizeFor returns the size that a volume gets for a requested range. Images have whole MiB.
func sizeFor(r *csi.CapacityRange, kind pool.Kind, least int64) (int64, error) {
	required, limit := r.GetRequiredBytes(), cmp.Or(r.GetLimitBytes(), math.MaxInt64)
	if required < 0 || limit < 0 {
		return 0, failf(codes.InvalidArgument, "the requested size is negative")
	}
	size := max(required, least)
	if size == 0 {
		size = min(defaultBytes, limit)
	}
	if kind == pool.Image {
		size = (size + 1<<20 - 1) &^ (1<<20 - 1)
	}
	if size > limit || size < 0 {
		return 0, failf(codes.OutOfRange, "the volume needs at least %s, which is above the limit of %s: raise or remove the limit",
			pool.FormatBytes(max(size, required)), pool.FormatBytes(limit))
	}
	return size, nil
}

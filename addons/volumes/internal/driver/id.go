package driver

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

func (d *Driver) localID(name string) string { return volumeid.ID{Name: name, Node: d.node}.String() }

// target is a locked volume or snapshot.
type target struct {
	volumeid.ID
	entry   *pool.Entry // nil for NFS
	release func()
}

// open locks a volume or snapshot and reads its record.
func (d *Driver) open(ctx context.Context, area pool.Area, handle string) (*target, error) {
	id, ok := volumeid.Parse(handle)
	switch {
	case handle == "":
		return nil, failf(codes.InvalidArgument, "the request has no ID")
	case !ok || id.OnNFS() && area == pool.Snapshots:
		return nil, fmt.Errorf("%q: %w: a handle of %s is NAME@NODE or NAME@SERVER:/SHARE", handle, pool.ErrNotFound, Name)
	case !id.OnNFS() && id.Node != d.node:
		return nil, failf(codes.FailedPrecondition, "%s is on node %s, and this is %s: give its PersistentVolume node affinity on %s", id.Name, id.Node, d.node, TopologyKey)
	}
	release, err := d.locks.acquire(ctx, area, id.Name)
	if err != nil {
		return nil, err
	}
	t := &target{ID: id, release: release}
	if !id.OnNFS() {
		if t.entry, err = d.pool.Find(area, id.Name); err != nil {
			release()
			return nil, err
		}
	}
	return t, nil
}

func (t *target) kind() pool.Kind {
	if t.OnNFS() {
		return kindNFS
	}
	return t.entry.Kind
}

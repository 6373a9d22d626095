package driver

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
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

// nameFor returns the directory name for the name in a request, which may be any text.
func nameFor(requested string) string {
	if safeName.MatchString(requested) {
		return requested
	}
	return fmt.Sprintf("%.20x", sha256.Sum256([]byte(requested)))
}

// ParseID reports false for a handle that this driver cannot have issued.
func ParseID(handle string) (ID, bool) {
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

func (d *Driver) localID(name string) string { return ID{Name: name, Node: d.node}.String() }

// target is a locked volume or snapshot.
type target struct {
	ID
	entry   *pool.Entry // nil for NFS
	release func()
}

// open locks a volume or snapshot and reads its record.
func (d *Driver) open(ctx context.Context, area pool.Area, handle string) (*target, error) {
	id, ok := ParseID(handle)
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
		if t.entry, err = d.pool.Get(area, id.Name); err != nil {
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

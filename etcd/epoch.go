package etcd

import (
	"errors"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/internal/disk"
)

// ErrOtherCluster means that a damaged member has found another cluster at its peers' addresses.
var ErrOtherCluster = errors.New("another cluster")

// Epoch returns the revision at which a Restore or a Recovery has founded this cluster. It is 0 for
// a cluster that began empty, and on a member that has not received the data yet.
func (m *Member) Epoch() kv.Revision {
	text, _ := m.store.Record(recordEpoch)
	epoch, _ := strconv.ParseInt(string(text), 10, 64)
	return kv.Revision(epoch)
}

// SetAside renames the data of a stopped member, so that its data directory can take another one.
// It returns the new path.
func SetAside(dataDir string) (string, error) {
	lock, err := datadir.Lock(vfs.Default, dataDir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	dir := datadir.Find(vfs.Default, dataDir)
	if err := dir.FinishReplace(); err != nil {
		return "", err
	}
	kept := dir.Path + oldSuffix + time.Now().UTC().Format("20060102T150405.000Z")
	if err := dir.FS.Rename(dir.Path, kept); err != nil {
		return "", err
	}
	return kept, disk.SyncDir(dir.FS, dir.FS.PathDir(kept))
}

package follow

import (
	"context"
	"iter"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/dbfile"
)

// Source is a connection to one member of the followed store. One goroutine uses it. Every call is
// bounded in time, and fails if another cluster responds than the one that Connect has found.
type Source interface {
	// Connect chooses a member that has a quorum, and returns its cluster's ID.
	Connect(context.Context) (cluster uint64, err error)
	// Close ends what a successful Connect has begun.
	Close()
	// Listening needs no Connect. It returns an endpoint that accepts connections, or "".
	Listening(context.Context) string

	// Range is linearizable, and later calls see at least the same state.
	Range(context.Context, *kv.RangeRequest) (*kv.RangeResponse, error)
	// Snapshot calls read with the whole state. The history can be iterated repeatedly.
	Snapshot(ctx context.Context, read func(dbfile.Meta, iter.Seq2[dbfile.Change, error]) error) error
	// Watch starts a watch on all keys, in place of any earlier one.
	Watch(ctx context.Context, from kv.Revision)
	// Next returns whole revisions, nothing if none arrive in time, or kv.ErrCompacted.
	Next(ctx context.Context, wait time.Duration) ([]kv.Event, error)
	// CompactRevision may be called only if the source has compacted revision 1.
	CompactRevision(context.Context) (kv.Revision, error)

	// Leases returns the granted TTL of every lease. It may take those in known on trust.
	Leases(ctx context.Context, known map[kv.LeaseID]int64) (map[kv.LeaseID]int64, error)
	// AuthVersion changes whenever users or roles do. It is empty if the source cannot tell.
	AuthVersion(context.Context) (string, error)

	// Fences returns the member IDs that have a CORRUPT alarm, and SetFence raises or disarms one.
	Fences(context.Context) ([]uint64, error)
	SetFence(ctx context.Context, id uint64, raised bool) error
	// RejectsWrites tries a write that would change nothing.
	RejectsWrites(context.Context) (bool, error)
}

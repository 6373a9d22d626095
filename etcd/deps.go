package etcd

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/raftnode"
)

// raft is the part of raftnode.Node that a Member uses; the methods are documented there. The
// simulator wraps it.
type raft interface {
	Status() raftnode.Status
	Propose(ctx context.Context, command []byte) (any, error)
	ProposeInTerm(ctx context.Context, term uint64, commands [][]byte) error
	ReadIndex(ctx context.Context) error
	Alone() bool
	ChangeMembers(ctx context.Context, change raftnode.ConfChange) error
	TransferLeadership(ctx context.Context, to uint64) error
	Call(ctx context.Context, peer uint64, method string, payload []byte) ([]byte, error)
}

// asyncRaft is the part of raftnode.Node that the asynchronous fast path uses.
type asyncRaft interface {
	Submit(command []byte, limit time.Duration, done func(raftnode.Result))
	ReadIndexAsync(limit time.Duration, done func(error))
	Flush()
}

// peers is the part of transport.Transport that a Member uses.
type peers interface {
	SetPeer(id uint64, urls []string)
	RemovePeer(id uint64)
	ConnectedFor(id uint64) time.Duration
}

// Clock is a Member's source of time.
type Clock interface {
	// Now returns monotonic time, which is unaffected by changes to the wall clock. All decisions
	// are based on it.
	Now() time.Time
	// Date returns wall-clock time. It can jump arbitrarily, so it is used only for names and for
	// timestamps that people or other machines read.
	Date() time.Time
	// Sleep waits for d. If ctx is done first, it returns ctx's error.
	Sleep(ctx context.Context, d time.Duration) error
	WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
}

// systemClock is the operating system's clock.
type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) Date() time.Time { return time.Now().Round(0) } // without the monotonic reading

func (systemClock) Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

func (systemClock) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

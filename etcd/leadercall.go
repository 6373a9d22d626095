package etcd

import (
	"context"
	"errors"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/raftnode/transport"
)

// callLeader sends an RPC to the current leader, which may be this member. The request is made as
// this member, without the client's credentials. It retries through an election, up to the request
// timeout.
func (m *Member) callLeader(ctx context.Context, method string, payload []byte) ([]byte, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	for {
		answer, err := m.attempt(ctx, method, func(ctx context.Context) ([]byte, error) {
			switch leader := m.node.Status().Leader; leader {
			case 0:
				return nil, kv.ErrNoLeader
			case m.id.Member:
				return m.serveLocally(auth.WithoutCredentials(ctx), leader, method, payload)
			default:
				return m.ask(ctx, leader, method, payload)
			}
		})
		unserved := errors.Is(err, kv.ErrNoLeader) || errors.Is(err, ErrNotLeader) || errors.Is(err, transport.ErrUnreachable)
		if !unserved && !(repeatable(method) && errors.Is(err, transport.ErrBroken)) {
			return answer, err
		}
		if err := m.cfg.Clock.Sleep(ctx, m.cfg.TickInterval); errors.Is(err, context.DeadlineExceeded) {
			return nil, kv.ErrTimeout
		} else if err != nil {
			return nil, err
		}
	}
}

// repeatable reports whether a method is one for the leader that may be sent again although it may
// have been served. A membership change is not: only the leader that took it knows its outcome.
func repeatable(method string) bool {
	return method == callRenew || method == callLease || method == callFollow
}

// attempt sends or serves one RPC within the request timeout. A repeatable one ends with
// ErrNotLeader as soon as the leader changes. The former leader may hang, and a lease would expire
// under its successor meanwhile.
func (m *Member) attempt(ctx context.Context, method string, call func(context.Context) ([]byte, error)) ([]byte, error) {
	sameLeader, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if repeatable(method) {
		m.leaderCalls.add(sameLeader, cancel)
		defer m.leaderCalls.remove(sameLeader)
	}
	ctx, stop := m.withTimeout(sameLeader)
	defer stop()
	answer, err := call(ctx)
	if err != nil && errors.Is(context.Cause(sameLeader), ErrNotLeader) {
		return nil, ErrNotLeader
	}
	return answer, err
}

// UntilLeaderChanges returns a context that ends when Leadership names another leader or term than it
// does after this call.
func (m *Member) UntilLeaderChanges(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	m.leaderCalls.add(ctx, func(error) { cancel() })
	return ctx, func() {
		cancel()
		m.leaderCalls.remove(ctx)
	}
}

// leaderCalls is the set of calls that a change of the leader interrupts.
type leaderCalls struct {
	mu   sync.Mutex
	open map[context.Context]context.CancelCauseFunc
}

func (l *leaderCalls) add(ctx context.Context, cancel context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil {
		l.open = map[context.Context]context.CancelCauseFunc{}
	}
	l.open[ctx] = cancel
}

func (l *leaderCalls) remove(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, ctx)
}

func (l *leaderCalls) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cancel := range l.open {
		cancel(ErrNotLeader)
	}
}

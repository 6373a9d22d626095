package etcd

import (
	"context"
	"errors"
	"fmt"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
)

// The RPC methods between members. docs/reference/format/member.md describes the encodings.
const (
	callRenew  = "lease/renew"    // to the leader: lease IDs -> their TTLs
	callLease  = "lease/describe" // to the leader: a lease ID -> a Lease
	callChange = "members/change" // to the leader: a membershipChange -> the resulting members
	callMark   = "hash/compare"   // to any member: the newest hash checkpoint -> the peer's own
	callFollow = "follow/poll"    // to the leader: a followapi.Request -> a followapi.Status
	callToken  = "auth/token"     // to any member: a simple token -> its login
)

// refusals lists the errors that keep their identity across an RPC. The first byte of a response is
// the error's position in this list, counted from 1, or 0 for success. Add new ones at the end.
var refusals = []error{
	kv.ErrLeaseNotFound, kv.ErrTooManyRequests, kv.ErrTimeout, kv.ErrNoLeader, kv.ErrStopped, ErrNotLeader,
	membership.ErrExists, membership.ErrNotFound, membership.ErrPeerURLExists, membership.ErrNotLearner,
	membership.ErrLearnerBehind, membership.ErrTooManyLearners, membership.ErrNotEnoughStarted, membership.ErrUnhealthy,
	ErrReadOnly,
}

var errMalformedCall = errors.New("malformed call")

// answer serves an RPC from another member.
func (m *Member) answer(from uint64, method string, payload []byte) ([]byte, error) {
	out, err := m.attempt(m.running, method, func(ctx context.Context) ([]byte, error) {
		return m.serveLocally(ctx, from, method, payload)
	})
	if err == nil {
		return append([]byte{0}, out...), nil
	}
	for i, refusal := range refusals {
		if errors.Is(err, refusal) {
			return []byte{byte(i + 1)}, nil
		}
	}
	return nil, err
}

func (m *Member) serveLocally(ctx context.Context, from uint64, method string, payload []byte) ([]byte, error) {
	switch method {
	case callRenew:
		return m.answerRenew(ctx, payload)
	case callLease:
		return m.answerLease(ctx, payload)
	case callChange:
		return m.answerChange(ctx, payload)
	case callMark:
		return m.answerMark(from, payload)
	case callFollow:
		return m.answerFollow(ctx, payload)
	case callToken:
		return m.answerToken(payload)
	default:
		return nil, fmt.Errorf("unknown method %q", method)
	}
}

func (m *Member) ask(ctx context.Context, peer uint64, method string, payload []byte) ([]byte, error) {
	answer, err := m.node.Call(ctx, peer, method, payload)
	switch {
	case err != nil:
		return nil, err
	case len(answer) == 0 || int(answer[0]) > len(refusals):
		return nil, errors.New("the peer's response is malformed")
	case answer[0] > 0:
		return nil, refusals[answer[0]-1]
	}
	return answer[1:], nil
}

package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/follow"
	"github.com/xebec-io/xebec/etcd/internal/source"
	"github.com/xebec-io/xebec/internal/apis/followapi"
)

// ErrReadOnly means that the store follows another one: see Config.Follow.
var ErrReadOnly = errors.New("the store follows another one, and is read-only until `xebec store promote`")

func (m *Member) newFollower() *follow.Follower {
	return &follow.Follower{Config: follow.Config{
		Store: m.store, Clock: m.cfg.Clock, Logger: m.cfg.Logger, Term: m.leadingTerm, Propose: m.proposeCopy, Alarm: m.blockingAlarm,
	}}
}

// setSource applies Config.Follow to an open member.
func (m *Member) setSource() error {
	if m.cfg.Follow == nil {
		if m.alarms.Load().readOnly {
			m.cfg.Logger.Warn("store: copying stops whenever this member leads; start it with `xebec store follow ENDPOINTS`")
		}
		return nil
	}
	if m.store.Applied() > 0 && follow.PhaseOf(m.store) == "" {
		return fmt.Errorf("%s holds a store with data of its own: run it with `xebec store`, or follow into an empty data directory", m.cfg.DataDir)
	}
	remote := &source.Remote{Config: *m.cfg.Follow, Dir: m.dir.Path}
	remote.RemoveSnapshot()
	m.follower.Source = remote
	return nil
}

// leadingTerm returns the term in which this member leads, or 0.
func (m *Member) leadingTerm() uint64 {
	if status := m.node.Status(); status.Leader == m.id.Member {
		return status.Term
	}
	return 0
}

func (m *Member) blockingAlarm() error {
	if alarms := m.Alarms(); len(alarms) > 0 {
		return fmt.Errorf("this store has a %v alarm for its member %x: unless another store has taken over from it, "+
			"remove the cause and run `etcdctl alarm disarm`", alarms[0].Kind, alarms[0].Member)
	}
	return nil
}

func (m *Member) proposeCopy(ctx context.Context, term uint64, commands [][]byte) error {
	for _, c := range commands {
		if len(c) > m.cfg.maxCommandBytes() {
			return fmt.Errorf("%w: raise --max-request-bytes to %d on all members", ErrRequestTooLarge, len(c))
		}
	}
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	return m.node.ProposeInTerm(ctx, term, commands)
}

// PollFollower serves a request of `xebec store lag` or `xebec store promote`. Both messages are JSON.
func (m *Member) PollFollower(ctx context.Context, request []byte) ([]byte, error) {
	// The permissions may just have been copied. A status can quote a key, so it needs root too.
	if _, err := m.Auth(ctx, &auth.Operation{Call: auth.Administer}); err != nil {
		return nil, err
	}
	if !m.alarms.Load().readOnly {
		return json.Marshal(m.follower.Poll(followapi.Request{}))
	}
	return m.callLeader(ctx, callFollow, request)
}

// answerFollow serves callFollow on the leader.
func (m *Member) answerFollow(ctx context.Context, payload []byte) ([]byte, error) {
	var request followapi.Request
	if json.Unmarshal(payload, &request) != nil {
		return nil, errMalformedCall
	}
	if err := m.confirmTerm(ctx, m.leadingTerm()); err != nil {
		return nil, err
	}
	return json.Marshal(m.follower.Poll(request))
}

// followLag is the metric of the lag. Only the leader knows it.
func (m *Member) followLag() float64 {
	leader := m.node.Status().Leader
	if !m.alarms.Load().readOnly || leader != 0 && leader != m.id.Member {
		return 0
	}
	s := m.follower.Poll(followapi.Request{})
	if s.Phase != followapi.Following || s.SourceRevision == 0 || s.Problem != "" {
		return math.Inf(1)
	}
	return s.Lag.Seconds()
}

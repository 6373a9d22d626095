package etcd

import (
	"context"
	"encoding/json"

	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/internal/wait"
)

// These bounds keep clients with invalid tokens from crowding out the other RPCs between members.
const (
	maxTokenFetches = 8
	maxTokenBytes   = 64
)

// fetchToken asks the other members for a simple token that this one lacks, and reports whether it
// has the token now. Neither snapshots nor the database hold tokens, so a member misses the logins
// before a snapshot that it received, and before its restart.
func (m *Member) fetchToken(ctx context.Context, token string) bool {
	if len(token) > maxTokenBytes {
		return false
	}
	// A peer that hangs must leave the client time to log in again.
	ctx, cancel := m.cfg.Clock.WithTimeout(ctx, 2*m.cfg.electionTimeout())
	defer cancel()
	select {
	case m.access.fetching <- struct{}{}:
		defer func() { <-m.access.fetching }()
	case <-ctx.Done():
		return false
	}
	if _, ok := m.access.tokens.Find(token, m.cfg.Clock.Now()); ok {
		return true // fetched meanwhile, or revoked
	}
	var peers []uint64
	for _, other := range m.Members().Members {
		if m.peers.ConnectedFor(other.ID) > 0 {
			peers = append(peers, other.ID)
		}
	}
	login, err := wait.First(ctx, 0, peers, func(ctx context.Context, peer uint64) (login auth.Recognition, _ error) {
		answer, err := m.ask(ctx, peer, callToken, []byte(token))
		if err == nil {
			err = json.Unmarshal(answer, &login)
		}
		return login, err
	})
	// A login that is ahead of this member may be that of a later user with the same name.
	if err != nil || login.Revision > m.access.now().Revision {
		return false
	}
	m.access.tokens.Add(login, m.cfg.Clock.Now())
	return true
}

// answerToken serves callToken.
func (m *Member) answerToken(token []byte) ([]byte, error) {
	login, ok := m.access.tokens.Find(string(token), m.cfg.Clock.Now())
	if !ok || !m.access.now().Knows(login.User, login.Revision) {
		return nil, auth.ErrInvalidToken
	}
	return json.Marshal(login)
}

package master

import (
	"context"
	"errors"
	"net"
	"net/url"
	"syscall"
	"time"
)

// Exited implements election.Candidates.
func (m *master) Exited(ctx context.Context, name string) bool {
	return m.store != nil && (m.processExited(ctx, name) || m.hasWithdrawn(ctx, name))
}

// hasWithdrawn asks another master whether it has stopped its controllers and its scheduler. It
// cannot release their Leases itself, because that needs its disk.
func (m *master) hasWithdrawn(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // The election waits meanwhile.
	defer cancel()
	for _, peer := range m.members() {
		if peer.Name == name {
			report, err := m.askPeer(ctx, &peer)
			return err == nil && report.Withdrawn
		}
	}
	return false
}

// processExited reports whether a master's host is up and refuses connections to the store's peer
// port, which is the last one that a running master closes.
func (m *master) processExited(ctx context.Context, name string) bool {
	refused := false
	for _, member := range m.store.Members().Members {
		if member.Name != name {
			continue
		}
		for _, text := range member.PeerURLs {
			u, err := url.Parse(text)
			if err != nil {
				return false
			}
			conn, err := (&net.Dialer{Timeout: 500 * time.Millisecond}).DialContext(ctx, "tcp", u.Host)
			if err == nil {
				conn.Close()
			}
			if refused = errors.Is(err, syscall.ECONNREFUSED); !refused {
				return false
			}
		}
	}
	return refused
}

package transport

import (
	"context"
	"io"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/hexid"
)

// maxDirectBytes bounds the entries that the caller of Send encodes and encrypts itself.
const maxDirectBytes = 64 << 10

// sender writes a peer's queue to its message connection. The caller of Send does so itself if that
// needs no waiting, which spares a wake-up per message. The rest is left to the peer's goroutine.
type sender struct {
	peer *peer
	link *link
	sent prometheus.Counter

	mu    sync.Mutex // held from taking messages until they are written, which keeps their order
	frame []byte
}

// flush has the queued messages sent, and never blocks.
func (p *peer) flush() {
	p.mu.Lock()
	queued, small := len(p.urgent)+len(p.entries) > 0, p.bytes <= maxDirectBytes
	p.mu.Unlock()
	if s := p.sender.Load(); queued && (s == nil || !small || !s.tryWrite()) {
		signal(p.wake)
	}
}

// send writes what is queued until the connection breaks.
func (p *peer) send(ctx context.Context, l *link) {
	defer l.close()
	// The peer writes only keepalives. Reading them detects a closed or silent connection even when
	// there is nothing to send.
	broken := make(chan struct{})
	p.t.start(func() { defer close(broken); io.Copy(io.Discard, l) })
	s := &sender{peer: p, link: l, sent: of(p.t.metrics.sent, p.id)}
	p.sender.Store(s)
	defer p.sender.Store(nil)
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.removed:
			return
		case <-broken:
			return
		case <-p.wake:
		}
		if s.write() != nil {
			p.failures.Inc()
			return
		}
	}
}

func (s *sender) write() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.link.Write(s.nextFrame())
	if cap(s.frame) > 2*maxBatch {
		s.frame = nil
	}
	return err
}

// tryWrite returns false if write must follow.
func (s *sender) tryWrite() bool {
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	return s.link.tryWrite(s.nextFrame)
}

// nextFrame takes messages from the queue. An empty batch is a valid frame too.
func (s *sender) nextFrame() []byte {
	var err error
	if s.frame, err = s.peer.batch(beginFrame(s.frame)); err != nil {
		s.peer.t.cfg.Logger.Error("transport: encoding a message failed", "peer", hexid.ID(s.peer.id), "err", err)
		s.frame = beginFrame(nil)
	}
	s.sent.Add(float64(len(s.frame)))
	return endFrame(s.frame)
}

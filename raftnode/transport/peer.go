package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	maxQueued      = 4096     // messages queued for one member
	maxQueuedBytes = 64 << 20 // total size of their entries
	maxBatch       = 4 << 20  // entry bytes at which a frame is full; its last message may exceed this
)

// peer is the outgoing queue and connections for one other member.
type peer struct {
	t       *Transport
	id      uint64
	removed chan struct{} // closed when the member was removed

	failures prometheus.Counter

	mu         sync.Mutex // guards the rest
	addresses  []string   // from the cluster's member list
	advertised []string   // as advertised in the member's own handshake
	// Messages without entries are urgent and are sent first. A heartbeat queued behind megabytes
	// of entries would arrive too late. An empty MsgApp stays in line, because it refers to the
	// entries before it: the follower would reject it, and the leader would send those again.
	urgent, entries []*raftpb.Message
	bytes           int
	wake            chan struct{} // holds a token if a message was queued
	back            chan struct{} // holds a token if the member connected to us; cuts the back-off short

	calls *caller // the open RPC connection, or nil

	connected time.Time // when the message connection came up; zero if it is down
}

func newPeer(t *Transport, id uint64) *peer {
	return &peer{
		t: t, id: id, failures: of(t.metrics.failures, id),
		removed: make(chan struct{}), wake: make(chan struct{}, 1), back: make(chan struct{}, 1),
	}
}

func (p *peer) setAddresses(addresses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses = slices.Clone(addresses)
}

func (p *peer) setAdvertised(addresses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advertised = addresses
}

func (p *peer) setConnected(since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connected = since
}

func (p *peer) put(m *raftpb.Message) {
	size := 0
	for _, e := range m.GetEntries() {
		size += len(e.GetData())
	}
	p.mu.Lock()
	if len(p.urgent)+len(p.entries) >= maxQueued || size > 0 && p.bytes > 0 && p.bytes+size > maxQueuedBytes {
		p.mu.Unlock()
		p.failures.Inc()
		return
	}
	if len(m.GetEntries()) == 0 && m.GetType() != raftpb.MsgApp {
		p.urgent = append(p.urgent, m)
	} else {
		p.entries = append(p.entries, m)
		p.bytes += size
	}
	p.mu.Unlock()
	signal(p.wake)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// take removes messages from the queue, until they hold maxBatch bytes of entries.
func (p *peer) take() []*raftpb.Message {
	p.mu.Lock()
	messages := p.urgent
	p.urgent = nil
	size, n := 0, 0
	for n < len(p.entries) && size < maxBatch {
		for _, e := range p.entries[n].GetEntries() {
			size += len(e.GetData())
		}
		n++
	}
	messages = append(messages, p.entries[:n]...)
	p.entries = p.entries[n:]
	p.bytes -= size
	if len(p.entries) > 0 {
		signal(p.wake)
	} else {
		p.entries = nil
	}
	p.mu.Unlock()
	return messages
}

// batch appends the next queued messages to a frame.
func (p *peer) batch(frame []byte) ([]byte, error) {
	for _, m := range p.take() {
		var err error
		if frame, err = appendMessage(frame, m); err != nil {
			return nil, err
		}
	}
	return frame, nil
}

// run maintains the message connection and sends the queued messages. Each failed dial drops a
// batch of them, which raft will resend.
//
// Followers also stay connected to each other, although they exchange no messages. An election
// therefore needs no handshake, and its winner knows how long the others have been connected.
func (p *peer) run(ctx context.Context) {
	backoff := wait.Backoff{First: minRetry, Max: maxRetry}
	pair := []string{hexid.ID(p.t.cfg.ID).String(), hexid.ID(p.id).String()}
	active, disconnects := p.t.metrics.active.WithLabelValues(pair...), p.t.metrics.disconnects.WithLabelValues(pair...)
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.removed:
			return
		case <-p.wake:
		case <-time.After(minRetry):
		}
		l, err := p.dial(ctx, kindMessages)
		if err != nil {
			if ctx.Err() == nil {
				p.t.log.Warn(hexid.ID(p.id).String(), "transport: connecting to a peer failed", "peer", hexid.ID(p.id), "err", err)
			}
			p.failures.Add(float64(len(p.take())))
			select {
			case <-ctx.Done():
			case <-p.back:
			case <-time.After(backoff.Next()):
			}
			continue
		}
		backoff.Reset()
		signal(p.wake) // send what was queued while connecting
		p.setConnected(time.Now())
		active.Set(1)
		p.send(ctx, l)
		active.Set(0)
		disconnects.Inc()
		p.setConnected(time.Time{})
		if ctx.Err() == nil {
			p.t.handler.Disconnected(p.id)
		}
	}
}

// send writes what is queued until the connection breaks.
func (p *peer) send(ctx context.Context, l *link) {
	defer l.close()
	// The peer writes only keepalives. Reading them detects a closed or silent connection even when
	// there is nothing to send.
	broken := make(chan struct{})
	p.t.start(func() { defer close(broken); io.Copy(io.Discard, l) })
	sent := of(p.t.metrics.sent, p.id)
	var frame []byte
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
		var err error
		if frame, err = p.batch(beginFrame(frame)); err != nil {
			p.t.cfg.Logger.Error("transport: encoding a message failed", "peer", hexid.ID(p.id), "err", err)
			return
		}
		if len(frame) == frameHeader {
			continue
		}
		if _, err := l.Write(endFrame(frame)); err != nil {
			p.failures.Inc()
			return
		}
		sent.Add(float64(len(frame)))
		if cap(frame) > 2*maxBatch {
			frame = nil
		}
	}
}

// dial tries the member's addresses in turn and returns the first connection whose handshake is
// accepted.
func (p *peer) dial(ctx context.Context, k kind) (*link, error) {
	p.mu.Lock()
	addresses := slices.Clone(p.addresses)
	for _, address := range p.advertised {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	p.mu.Unlock()
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%w: member %x has no known address", ErrUnreachable, p.id)
	}
	var errs []error
	for _, address := range addresses {
		l, err := p.connect(ctx, address, k)
		if err == nil {
			return l, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", address, err))
	}
	err := errors.Join(errs...)
	if errors.Is(err, ErrRefused) {
		return nil, err
	}
	return nil, fmt.Errorf("%w: member %x: %w", ErrUnreachable, p.id, err)
}

func (p *peer) connect(ctx context.Context, address string, k kind) (*link, error) {
	config := p.t.cfg.ClientTLS
	if config != nil && p.t.cfg.RootCAs != nil {
		config = config.Clone()
		config.RootCAs = p.t.cfg.RootCAs()
	}
	conn, err := Dial(ctx, p.t.withScheme(address), config)
	if err != nil {
		return nil, err
	}
	if !p.t.track(conn, p.id) {
		conn.Close()
		return nil, errStopped
	}
	stop := context.AfterFunc(ctx, func() { plain(conn).Close() })
	keepalives, err := p.handshake(conn, k)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		p.t.release(conn)
		return nil, err
	}
	return p.t.newLink(conn, p.id, k, keepalives), nil
}

// handshake sends the hello, and reports whether the member supports keepalives.
func (p *peer) handshake(conn net.Conn, k kind) (keepalives bool, _ error) {
	conn.SetDeadline(time.Now().Add(helloTimeout))
	h := hello{
		Version: version, Kind: k, Cluster: p.t.cfg.ClusterID, Sender: p.t.cfg.ID, Local: p.id,
		Addresses: p.t.cfg.Addresses, Features: featureKeepalive,
	}
	if err := writeFrame(conn, h.append(nil)); err != nil {
		return false, err
	}
	answer, err := readFrame(conn, nil)
	if err != nil {
		return false, unexpected(err)
	}
	conn.SetDeadline(time.Time{})
	if len(answer) > 0 && verdict(answer[0]) == refusedRemoved {
		p.t.handler.Removed()
	}
	if err := verdictError(answer); err != nil {
		return false, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return len(answer) > 1 && answer[1]&featureKeepalive != 0, nil
}

// verdictError converts a verdict and the text after it to an error, or nil.
func verdictError(b []byte) error {
	switch {
	case len(b) == 0:
		return errFrame
	case verdict(b[0]) == accepted:
		return nil
	}
	return errors.New(string(b[1:]))
}

func (t *Transport) peer(id uint64) (*peer, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.group == nil {
		return nil, fmt.Errorf("%w: the transport is not running", ErrUnreachable)
	}
	if p := t.peers[id]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("%w: member %x is not known", ErrUnreachable, id)
}

// start runs f in Run's goroutine group. It returns false if Run has stopped.
func (t *Transport) start(f func()) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.group == nil {
		return false
	}
	t.group.Go(func() error { f(); return nil })
	return true
}

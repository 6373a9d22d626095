package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/xebec-io/xebec/internal/hexid"
)

// serve handles one incoming connection until it ends.
func (t *Transport) serve(ctx context.Context, raw net.Conn) {
	defer t.release(raw)
	conn := raw
	if t.cfg.ServerTLS != nil {
		conn = tls.Server(raw, t.cfg.ServerTLS)
	}
	conn.SetDeadline(time.Now().Add(helloTimeout))
	h, err := readHello(conn)
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, io.EOF) { // health checks connect and leave
			host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
			t.log.Warn(host, "transport: rejected connection without a valid handshake", "remote", raw.RemoteAddr().String(), "err", err)
		}
		return
	}
	if v, reason := t.checkHello(h); v != accepted {
		t.log.Warn(fmt.Sprint(h.Sender, reason), "transport: refused a member", "peer", hexid.ID(h.Sender), "remote", raw.RemoteAddr().String(), "reason", reason)
		_ = writeFrame(conn, []byte{byte(v)}, []byte(reason)) // the connection is closed either way
		return
	}
	if !t.adopt(raw, h) {
		return
	}
	if writeFrame(conn, []byte{byte(accepted), featureKeepalive}) != nil {
		return
	}
	conn.SetDeadline(time.Time{})
	l := t.newLink(conn, h.Sender, h.Kind, h.Features&featureKeepalive != 0)
	defer l.close()
	r := bufio.NewReaderSize(l, 64<<10)
	switch h.Kind {
	case kindMessages:
		err = t.receiveMessages(r, h.Sender)
		if ctx.Err() == nil && t.current(raw, h.Sender) {
			t.handler.Disconnected(h.Sender)
		}
	case kindSnapshot:
		err = t.receiveSnapshot(ctx, l, r, h.Sender)
	case kindCalls:
		err = t.answerCalls(l, r, h.Sender)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		t.cfg.Logger.Debug("transport: peer connection ended", "peer", hexid.ID(h.Sender), "err", err)
	}
}

func readHello(r io.Reader) (hello, error) {
	b, err := readFrame(r, nil)
	if err != nil {
		return hello{}, err
	}
	return decodeHello(b)
}

// checkHello decides whether to accept a handshake, and returns the reason if not.
func (t *Transport) checkHello(h hello) (verdict, string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	switch {
	case h.Version != version:
		return refused, fmt.Sprintf("protocol version %d is not understood, only %d", h.Version, version)
	case h.Cluster != t.cfg.ClusterID:
		return refused, fmt.Sprintf("this is cluster %x, not %x; if this one was recovered from that one, remove the other member's data and let it rejoin",
			t.cfg.ClusterID, h.Cluster)
	case h.Local != t.cfg.ID:
		return refused, fmt.Sprintf("this is member %x, not %x", t.cfg.ID, h.Local)
	case t.removed[h.Sender]:
		return refusedRemoved, fmt.Sprintf("member %x was removed from the cluster", h.Sender)
	case h.Sender == 0 || h.Sender == t.cfg.ID:
		return refused, fmt.Sprintf("%x cannot be the sender's member ID", h.Sender)
	case h.Kind < kindMessages || h.Kind > kindCalls:
		return refused, fmt.Sprintf("connections of kind %d are not understood", h.Kind)
	}
	return accepted, ""
}

// adopt associates a connection with its sender. A new message connection replaces the sender's old
// one.
func (t *Transport) adopt(conn net.Conn, h hello) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.group == nil || t.removed[h.Sender] {
		return false
	}
	t.conns[conn] = h.Sender
	p := t.peers[h.Sender]
	if p == nil && len(h.Addresses) > 0 && len(t.peers) < maxStrangers {
		// The sender joined while this member was down, and may be the leader by now. It will send
		// the missed entries only if this member responds.
		p = t.add(h.Sender)
	}
	if p != nil {
		p.setAdvertised(h.Addresses)
		signal(p.back)
	}
	if h.Kind == kindMessages {
		if old := t.inbound[h.Sender]; old != nil {
			old.Close()
		}
		t.inbound[h.Sender] = conn
	}
	return true
}

// current reports whether conn, which has ended, was still the member's message connection, and if
// so unregisters it.
func (t *Transport) current(conn net.Conn, peer uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inbound[peer] != conn {
		return false
	}
	delete(t.inbound, peer)
	return true
}

func (t *Transport) receiveMessages(r *bufio.Reader, from uint64) error {
	var buf []byte
	received := of(t.metrics.received, from)
	for {
		var err error
		if buf, err = readFrame(r, buf); err != nil {
			return err
		}
		received.Add(float64(frameHeader + len(buf)))
		messages, err := decodeMessages(buf) // copies what it keeps
		if err != nil {
			return err
		}
		for _, m := range messages {
			if m.GetFrom() != from {
				return fmt.Errorf("%w: a message of member %x", errFrame, m.GetFrom())
			}
		}
		t.handler.Receive(messages)
		if cap(buf) > 2*maxBatch {
			buf = nil
		}
	}
}

package transport

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/internal/hexid"
)

// DefaultKeepaliveTimeout is the default of Config.KeepaliveTimeout.
const DefaultKeepaliveTimeout = 2 * time.Second

// keepalivesPerTimeout is how many keepalives are sent, and checks are made, per timeout.
const keepalivesPerTimeout = 4

// link is a connection after its handshake. If both ends support it, each sends keepalives and
// closes the connection when it has waited in vain for any byte of the other. That detects a
// firewall that drops the packets, and a proxy that acknowledges them and forwards nothing.
//
// A slow link stays open, because part of a frame counts. So does one to a busy member: an end that
// is not reading does not time out, and still sends keepalives.
type link struct {
	conn         net.Conn
	writeTimeout time.Duration
	writing      sync.Mutex    // held while a frame is written
	reads        atomic.Uint64 // incremented before and after each read, so odd during one
	close        func()        // ends the keepalives and releases the connection; may be repeated
}

// newLink takes over a tracked connection. The caller must read from the link, and close it.
func (t *Transport) newLink(conn net.Conn, peer uint64, k kind, keepalives bool) *link {
	closed := make(chan struct{})
	l := &link{conn: conn, writeTimeout: writeTimeout, close: sync.OnceFunc(func() { close(closed); t.release(conn) })}
	timeout := t.cfg.KeepaliveTimeout
	interval := min(timeout, DefaultKeepaliveTimeout) / keepalivesPerTimeout // the peer may use the default
	if k == kindSnapshot {                                                   // starting again costs more
		l.writeTimeout, timeout = snapshotPause, 2*timeout
	}
	if !keepalives {
		// Toward an older version, Dial notices dropped packets. It does so sooner if there is traffic,
		// and every version accepts an empty batch of messages.
		if k == kindMessages {
			t.start(func() { l.repeat(endFrame(beginFrame(nil)), interval, closed) })
		}
		return l
	}
	t.start(func() {
		if l.awaitSilence(closed, timeout) {
			l.close()
			t.log.Warn(hexid.ID(peer).String(), "transport: closed a connection on which the peer is silent",
				"peer", hexid.ID(peer), "remote", conn.RemoteAddr().String(), "timeout", timeout.String())
		}
	})
	t.start(func() { l.repeat(keepalive[:], interval, closed) })
	return l
}

func (l *link) Read(b []byte) (int, error) {
	l.reads.Add(1)
	defer l.reads.Add(1)
	return l.conn.Read(b)
}

// Write sends one whole frame. It is safe for concurrent use.
func (l *link) Write(frame []byte) (int, error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.conn.SetWriteDeadline(time.Now().Add(l.writeTimeout))
	n, err := l.conn.Write(frame)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		l.close() // no frame can follow a partial one
	}
	return n, err
}

// repeat sends a frame at intervals, until the link is closed or broken.
func (l *link) repeat(frame []byte, interval time.Duration, closed <-chan struct{}) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-closed:
			return
		case <-ticker.C:
		}
		if _, err := l.Write(frame); err != nil {
			return
		}
	}
}

// awaitSilence returns true once a single read has been blocked for the timeout, and false if the
// link is closed first. It counts checks instead of setting a deadline, so that a pause of this
// process is not blamed on the peer.
func (l *link) awaitSilence(closed <-chan struct{}, timeout time.Duration) bool {
	ticker := time.NewTicker(timeout / keepalivesPerTimeout)
	defer ticker.Stop()
	var last uint64
	for silent := 0; silent < keepalivesPerTimeout; {
		select {
		case <-closed:
			return false
		case <-ticker.C:
		}
		if reads := l.reads.Load(); reads == last && reads%2 == 1 {
			silent++
		} else {
			last, silent = reads, 0
		}
	}
	return true
}

package wire

import (
	"errors"
	"time"

	"golang.org/x/net/http2"
)

// alive is a connection's keepalive state. It is guarded by conn.mu.
type alive struct {
	timer *time.Timer
	seen  uint32 // conn.frames when the timer last ran
	asked bool   // a keepalive ping is outstanding

	lastPing time.Time // when the client last pinged
	strikes  int       // pings that came too early
}

// Payloads that identify the server's own pings in their acknowledgements.
var (
	farewellPing  = [8]byte{'f', 'a', 'r', 'e', 'w', 'e', 'l', 'l'}
	keepalivePing = [8]byte{'h', 'e', 'l', 'l', 'o', '?'}
)

// errPings is the GOAWAY debug text that makes grpc-go clients ping less often.
var errPings = errors.New("too_many_pings")

// watch is the keepalive timer. It pings an idle client, and closes the connection if no frame
// arrives within PingTimeout.
func (c *conn) watch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ending {
		return
	}
	cfg := &c.server.cfg
	next := cfg.IdleTime
	switch frames := c.frames.Load(); {
	case c.timer == nil:
		c.timer = time.AfterFunc(next, c.watch)
		return
	case frames != c.seen:
		c.seen, c.asked = frames, false
	case c.asked:
		c.net.Close()
		return
	default:
		c.asked, next = true, cfg.PingTimeout
		_ = c.framer.WritePing(false, keepalivePing)
		c.signal()
	}
	c.timer.Reset(next)
}

// handlePing acknowledges pings and enforces the minimum ping interval, as grpc-go does.
func (c *conn) handlePing(f *http2.PingFrame) error {
	if f.IsAck() {
		if f.Data == farewellPing {
			c.sendFinalGoAway()
		}
		c.mu.Lock()
		expected := c.asked && f.Data == keepalivePing
		if expected {
			c.asked = false
		}
		c.mu.Unlock()
		if expected {
			return nil
		}
		return c.idle()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.framer.WritePing(true, f.Data); err != nil {
		return err
	}
	wait := c.server.cfg.MinPingInterval
	if len(c.calls) == 0 {
		wait = idlePing
	}
	now := time.Now()
	early := now.Sub(c.lastPing) < wait
	c.lastPing = now
	switch {
	case c.spoke: // clients ping on receiving data to estimate the bandwidth-delay product
		c.spoke, c.strikes = false, 0
	case early:
		c.strikes++
	}
	if c.strikes > maxPingStrikes {
		return errPings
	}
	return nil
}

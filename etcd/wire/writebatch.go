package wire

import "sync"

// writeBatch tracks the connections whose writes are deferred to the end of a response batch.
type writeBatch struct {
	mu    sync.Mutex // guards the rest; may be taken while holding conn.mu
	open  int        // calls of Together in progress
	conns []*conn
}

// note defers a connection's write until the next call of Together returns. It returns false if no
// such call is in progress.
func (g *writeBatch) note(c *conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == 0 {
		return false
	}
	g.conns = append(g.conns, c)
	return true
}

// maxPosted is the number of connections that Together writes to from the calling goroutine. The
// rest are left to their writeLoops: waking a goroutine costs more than one write, but many
// goroutines can write in parallel.
const maxPosted = 8

// Together runs answer as a response batch (write coalescing). Responses that Call.Answer and
// Call.Send queue in the meantime are written when answer returns, normally with one system call
// per connection instead of one per response.
//
// Calls may overlap. The first to return flushes all connections deferred so far, so a response
// never waits for more than one batch.
func (s *Server) Together(answer func()) {
	g := &s.writeBatch
	g.mu.Lock()
	g.open++
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		g.open--
		conns := g.conns
		g.conns = nil
		g.mu.Unlock()
		for i, c := range conns {
			c.post(i < maxPosted)
		}
	}()
	answer()
}

// post flushes a connection whose write was deferred: on this goroutine if here is set, and
// otherwise through writeLoop.
func (c *conn) post(here bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noted = false
	if c.reading {
		return
	}
	if here {
		c.write()
	}
	c.leave()
}

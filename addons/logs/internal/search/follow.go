package search

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// reorderDelay is how long a new line waits for earlier ones from other nodes, which read their
	// files at different moments.
	reorderDelay    = 500 * time.Millisecond
	maxReorderBytes = 4 << 20
	// reconnectInterval is how often new nodes and those that have failed are called.
	reconnectInterval = 2 * time.Second
)

// follower sends new lines to one client. Only the goroutine of run uses its fields.
type follower struct {
	server  *server
	query   logsapi.Query
	request nodeRequest
	began   time.Time
	nodes   map[string]*followed

	waiting []logsapi.Message
	bytes   int       // of waiting
	due     time.Time // of the latest line that was waiting at the previous tick
}

type followed struct {
	position uint64 // of the last line received; a new call resumes there
	calling  bool   // stays set if the node has given up
	reported bool
	// late means that the node missed the search for stored lines. It sends those since began.
	late bool
}

// update is a message from a node, or the end of a call.
type update struct {
	node    string
	message logsapi.Message
	err     error
}

func newFollower(s *server, q logsapi.Query, request nodeRequest) *follower {
	request.Follow = true
	return &follower{server: s, query: q, request: request, began: time.Now(), nodes: map[string]*followed{}}
}

// ended records where the search for a node's stored lines has ended.
func (f *follower) ended(node string, position uint64, reported bool) {
	f.nodes[node] = &followed{position: position, reported: reported, late: position == 0}
}

// run returns when ctx ends or the client has gone.
func (f *follower) run(ctx context.Context, out *stream) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates, peers := make(chan update), make(chan map[string]string)
	calls.Go(func() {
		for {
			// While the API is down, the calls that are open go on.
			if list, err := f.server.peersFor(ctx, f.query); err == nil {
				_ = sendTo(ctx, peers, list) // fails only if ctx has ended
			}
			if !wait.For(ctx, reconnectInterval) {
				return
			}
		}
	})
	tick := time.NewTicker(reorderDelay)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case list := <-peers:
			for node, address := range list {
				if call := f.callFor(ctx, node, address, updates); call != nil {
					calls.Go(call)
				}
			}
		case u := <-updates:
			err = f.receive(out, u)
		case <-tick.C:
			err = f.release(out, false)
		}
		if err != nil {
			return err
		}
	}
}

// callFor returns the function that follows a node, or nil if one is running.
func (f *follower) callFor(ctx context.Context, node, address string, updates chan<- update) func() {
	n := f.nodes[node]
	if n == nil {
		n = &followed{late: true}
		f.nodes[node] = n
	}
	if n.calling {
		return nil
	}
	request := f.request
	n.calling, request.After = true, n.position
	if q := f.query; n.late && q.Since.Before(f.began) {
		q.Since = f.began
		request.Query = q.Values().Encode()
	}
	return func() {
		err := f.server.call(ctx, node, address, request, func(m logsapi.Message) error { return sendTo(ctx, updates, update{node: node, message: m}) })
		if err != nil {
			_ = sendTo(ctx, updates, update{node: node, err: err}) // fails only if ctx has ended
		}
	}
}

func (f *follower) receive(out *stream, u update) error {
	n, m := f.nodes[u.node], u.message
	switch {
	case u.err != nil:
		n.calling = false
		if n.reported {
			return nil
		}
		n.reported = true
		return out.sendNow(missing(u.node, u.err))
	case m.Missing != nil:
		m.Missing.Node = u.node
		return out.sendNow(m)
	}
	n.position, n.reported, m.Position = m.Position, false, 0
	if m.Line != nil {
		f.waiting = append(f.waiting, m)
		if f.bytes += messageBytes(m); f.bytes > maxReorderBytes {
			return f.release(out, true)
		}
	}
	return nil
}

func messageBytes(m logsapi.Message) int {
	l := m.Line
	return 256 + len(l.Node) + len(l.Namespace) + len(l.Pod) + len(l.Container) + len(l.Text) + len(m.Raw)
}

// release sends the lines that have waited for a whole tick and those before them, or all.
func (f *follower) release(out *stream, all bool) error {
	slices.SortStableFunc(f.waiting, func(a, b logsapi.Message) int { return a.Line.Time.Compare(b.Line.Time) })
	n := 0
	for ; n < len(f.waiting) && (all || !f.waiting[n].Line.Time.After(f.due)); n++ {
		if err := out.send(f.waiting[n]); err != nil {
			return err
		}
		f.bytes -= messageBytes(f.waiting[n])
	}
	if f.waiting = slices.Delete(f.waiting, 0, n); len(f.waiting) > 0 {
		f.due = f.waiting[len(f.waiting)-1].Line.Time
	}
	return out.buffer.Flush()
}

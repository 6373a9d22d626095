package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/raftnode/transport"

	"github.com/xebec-io/xebec/etcd/membership"
)

// way leads from one machine to another, in one direction.
type way struct{ from, to *member }

func (w way) String() string { return w.from.name + ">" + w.to.name }

// directory is whom a process talks with and where it believes them to be: what transport.Transport knows in production.
type directory struct {
	addresses map[uint64][]string
	told      map[uint64]string // where those who connected said that they are
	removed   map[uint64]bool
}

func (d *directory) SetPeer(id uint64, urls []string) {
	if !d.removed[id] {
		d.addresses[id] = membership.Addresses(urls)
	}
}

func (d *directory) RemovePeer(id uint64) {
	d.removed[id] = true
	delete(d.addresses, id)
}

// locate returns the member with an ID if it lives where the process believes.
func (p *process) locate(id uint64) *member {
	for _, m := range p.w.members {
		if m.id == id && !p.removed[id] && (p.told[id] == m.address || slices.Contains(p.addresses[id], m.address)) {
			return m
		}
	}
	return nil
}

// ConnectedFor is what transport.Transport tells: how long there has been a connection without a break.
func (p *process) ConnectedFor(id uint64) time.Duration {
	to := p.locate(id)
	if to == nil || !p.w.reaches(p.member, to) {
		return 0
	}
	return p.w.now - max(p.started, to.run.started, p.w.healed[way{p.member, to}])
}

// reaches reports whether anything sent now may arrive.
func (w *World) reaches(from, to *member) bool { return !w.cut[way{from, to}] && to.run != nil }

// transit returns how long a message takes: the links' steady latency plus jitter.
func (w *World) transit() time.Duration { return w.profile.latency + w.about(w.profile.delay) }

func (e environment) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		e.p.send(m)
	}
}

// send carries a message, if it is lucky, and maybe twice. Each copy has a delay of its own, so that they overtake one another.
func (p *process) send(m *raftpb.Message) {
	w, from, to := p.w, p.member, p.locate(m.GetTo())
	if to == nil || p.run != p || p.disk.left != nil {
		return
	}
	if m.GetType() == raftpb.MsgVoteResp && !m.GetReject() && w.faulty() && w.rnd.IntN(4) == 0 {
		w.betray(p, to)
	}
	copies := 1
	if w.faulty() && w.rnd.Float64() < w.profile.double {
		copies = 2
	}
	for range copies {
		if w.faulty() && w.rnd.Float64() < w.profile.drop {
			continue
		}
		w.after(w.transit(), func() {
			if !w.reaches(from, to) {
				return
			}
			if !p.greet(to.run) {
				return
			}
			w.note("%v->%v %s term %d index %d commit %d, %d entries", from, to, m.GetType(), m.GetTerm(), m.GetIndex(), m.GetCommit(), len(m.GetEntries()))
			to.run.receive(proto.Clone(m).(*raftpb.Message)) // raft changes some that it passes on
		})
	}
}

func (p *process) receive(m *raftpb.Message) {
	p.later(0, func() {
		if t := m.GetType(); t == raftpb.MsgAppResp || t == raftpb.MsgHeartbeatResp {
			p.heard[m.GetFrom()] = p.w.now
		}
		p.stall()
		p.node.Handler().Receive([]*raftpb.Message{m})
	})
}

func (e environment) SendSnapshot(ctx context.Context, offer *raftpb.Message, write func(io.Writer) error) error {
	var stream bytes.Buffer
	if err := write(&stream); err != nil {
		return err
	}
	if err := e.p.delay(20 * e.w.profile.delay); err != nil {
		return err
	}
	e.w.note("%v sends a snapshot of %d to %v", e.p, offer.GetSnapshot().GetMetadata().GetIndex(), e.w.named(offer.GetTo()))
	_, err := e.p.call(ctx, offer.GetTo(), func(to *process) ([]byte, error) {
		return nil, to.node.Handler().ReceiveSnapshot(to.context(), offer, &stream)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errInjected, err)
	}
	return nil
}

func (e environment) Call(ctx context.Context, peer uint64, method string, payload []byte) ([]byte, error) {
	return e.p.call(ctx, peer, func(to *process) ([]byte, error) {
		return to.node.Handler().Answer(e.p.id, method, slices.Clone(payload))
	})
}

var errBroken = errors.New("the connection broke")

// call runs serve as a task of another member and returns its result. The request or the response
// may be lost, and the connection then breaks.
func (p *process) call(ctx context.Context, peer uint64, serve func(*process) ([]byte, error)) ([]byte, error) {
	w, to := p.w, p.locate(peer)
	if to == nil || !w.reaches(p.member, to) {
		return nil, fmt.Errorf("%w: member %x", transport.ErrUnreachable, peer)
	}
	c := callback[[]byte]{p: p}
	w.after(w.transit(), func() {
		if !w.reaches(p.member, to) || !p.greet(to.run) {
			c.done(nil, errBroken)
			return
		}
		server := to.run
		server.spawn(func() {
			var response []byte
			err := errBroken
			if server.run == server {
				response, err = serve(server)
			}
			if err != nil {
				err = errors.New(err.Error()) // only the text is transmitted
			}
			w.after(w.transit(), func() {
				if !w.reaches(to, p.member) {
					response, err = nil, errBroken
				}
				c.done(response, err)
			})
		}).mustRun = true
	})
	if err := w.running.wait(ctx, func() bool { return c.calls > 0 }); err != nil {
		return nil, err
	}
	return c.value, c.err
}

// greet begins a connection: the other end learns where this member is, or refuses one that it knows to be removed, which then ends.
func (p *process) greet(other *process) bool {
	if other.removed[p.id] {
		p.later(p.w.transit(), p.node.Handler().Removed)
		return false
	}
	other.told[p.id] = p.address
	return true
}

// partition cuts some of the ways between members for a while, each direction by itself, or one member off.
func (w *World) partition() {
	if w.rnd.IntN(2) == 0 {
		w.isolate(w.someone())
		return
	}
	var ways []way
	for _, from := range w.present() {
		for _, to := range w.present() {
			if from != to && w.rnd.IntN(3) == 0 {
				ways = append(ways, way{from, to})
			}
		}
	}
	w.cutWays(ways)
}

// isolate cuts a member off from all others for a while.
func (w *World) isolate(victim *member) {
	var ways []way
	for _, m := range w.present() {
		if m != victim {
			ways = append(ways, way{m, victim}, way{victim, m})
		}
	}
	w.cutWays(ways)
}

func (w *World) cutWays(ways []way) {
	w.note("cut %v", ways)
	for _, way := range ways {
		w.cut[way] = true
		w.disconnect(way.from, way.to.id)
	}
	w.after(w.about(2*time.Second), func() {
		w.note("heal %v", ways)
		for _, way := range ways {
			delete(w.cut, way)
			w.healed[way] = w.now
		}
	})
}

// disconnect tells a member that its connection with another one broke. It is not always noticed.
func (w *World) disconnect(m *member, peer uint64) {
	if w.rnd.IntN(3) == 0 {
		return
	}
	w.after(w.transit(), func() {
		if p := m.run; p != nil {
			p.later(0, func() { p.node.Handler().Disconnected(peer) })
		}
	})
}

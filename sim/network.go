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

// link is the connection from one machine to another, in one direction.
type link struct{ from, to *member }

func (w link) String() string { return w.from.name + ">" + w.to.name }

// directory holds a process's peers and their addresses, as transport.Transport does.
type directory struct {
	addresses map[uint64][]string
	announced map[uint64]string // the addresses that peers announced when they connected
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

// locate returns the member with an ID, if the process knows its current address.
func (p *process) locate(id uint64) *member {
	for _, m := range p.w.members {
		if m.id == id && !p.removed[id] && (p.announced[id] == m.address || slices.Contains(p.addresses[id], m.address)) {
			return m
		}
	}
	return nil
}

// ConnectedFor returns how long the connection to a member has been up.
func (p *process) ConnectedFor(id uint64) time.Duration {
	to := p.locate(id)
	if to == nil || !p.w.reaches(p.member, to) {
		return 0
	}
	return p.w.now - max(p.started, to.run.started, p.w.healed[link{p.member, to}], min(p.w.dead[link{p.member, to}], p.w.now))
}

// reaches reports whether a message can arrive now.
func (w *World) reaches(from, to *member) bool { return !w.cut[link{from, to}] && to.run != nil }

// transit returns how long a message takes: the links' steady latency plus jitter.
func (w *World) transit() time.Duration { return w.profile.latency + w.exponential(w.profile.delay) }

func (e environment) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		e.p.send(m)
	}
}

// send delivers a message, unless it is dropped, and sometimes twice. Each copy has its own delay,
// so messages are reordered.
func (p *process) send(m *raftpb.Message) {
	w, from, to := p.w, p.member, p.locate(m.GetTo())
	if to == nil || p.run != p || p.disk.left != nil {
		return
	}
	if m.GetType() == raftpb.MsgVoteResp && !m.GetReject() && w.faulty() && w.rnd.IntN(4) == 0 {
		w.crashVoter(p, to)
	}
	copies := 1
	if w.faulty() && w.rnd.Float64() < w.profile.duplicate {
		copies = 2
	}
	for range copies {
		if w.faulty() && w.rnd.Float64() < w.profile.drop {
			continue
		}
		w.after(w.transit(), func() {
			if !w.reaches(from, to) || w.dead[link{from, to}] > w.now {
				return
			}
			if !p.handshake(to.run) {
				return
			}
			w.note("%v->%v %s term %d index %d commit %d, %d entries", from, to, m.GetType(), m.GetTerm(), m.GetIndex(), m.GetCommit(), len(m.GetEntries()))
			to.run.receive(proto.Clone(m).(*raftpb.Message)) // raft modifies some messages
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

// call runs serve as a task of another member and returns its result. The request or the response
// may be lost, and the connection then breaks.
func (p *process) call(ctx context.Context, peer uint64, serve func(*process) ([]byte, error)) ([]byte, error) {
	w, to := p.w, p.locate(peer)
	if to == nil || !w.reaches(p.member, to) {
		return nil, fmt.Errorf("%w: member %x", transport.ErrUnreachable, peer)
	}
	c := callback[[]byte]{p: p}
	swallowed := func() bool {
		left := w.dead[link{p.member, to}] - w.now
		if left > 0 {
			w.after(left, func() { c.done(nil, transport.ErrBroken) })
		}
		return left > 0
	}
	w.after(w.transit(), func() {
		if swallowed() {
			return
		}
		if !w.reaches(p.member, to) || !p.handshake(to.run) {
			c.done(nil, transport.ErrBroken)
			return
		}
		server := to.run
		server.spawn(func() {
			var response []byte
			err := transport.ErrBroken
			if server.run == server {
				response, err = serve(server)
			}
			if err != nil {
				err = errors.New(err.Error()) // only the text is transmitted
			}
			w.after(w.transit(), func() {
				if swallowed() {
					return
				}
				if !w.reaches(to, p.member) {
					response, err = nil, transport.ErrBroken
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

// handshake tells the other process this member's address. It returns false if the other knows that
// this member was removed, and this member then stops.
func (p *process) handshake(other *process) bool {
	if other.removed[p.id] {
		p.later(p.w.transit(), p.node.Handler().Removed)
		return false
	}
	other.announced[p.id] = p.address
	return true
}

// partition cuts random links for a while, or isolates one member.
func (w *World) partition() {
	if w.rnd.IntN(2) == 0 {
		w.isolate(w.randomMember())
		return
	}
	var links []link
	for _, from := range w.present() {
		for _, to := range w.present() {
			if from != to && w.rnd.IntN(3) == 0 {
				links = append(links, link{from, to})
			}
		}
	}
	w.cutLinks(links, w.exponential(2*time.Second))
}

// isolate cuts all links of a member for a while.
func (w *World) isolate(victim *member) { w.cutLinks(w.linksOf(victim), w.exponential(2*time.Second)) }

// linksOf returns both directions of each of a member's links, one after the other.
func (w *World) linksOf(victim *member) []link {
	var links []link
	for _, m := range w.present() {
		if m != victim {
			links = append(links, link{m, victim}, link{victim, m})
		}
	}
	return links
}

func (w *World) cutLinks(links []link, length time.Duration) {
	w.note("cut %v", links)
	for _, link := range links {
		w.cut[link] = true
		w.disconnect(link.from, link.to.id)
	}
	w.after(length, func() {
		w.note("heal %v", links)
		for _, link := range links {
			delete(w.cut, link)
			w.healed[link] = w.now
		}
	})
}

// disconnect tells a member that its connection to a peer broke, unless that goes unnoticed.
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

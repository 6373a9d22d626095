package sim

import (
	"context"

	"github.com/xebec-io/xebec/raftnode"
)

// environment is a process's raftnode.Environment. Its network methods are in network.go.
type environment struct {
	p *process
	*clock
}

func (e environment) Go(f func() error) {
	t := e.p.spawn(func() {
		if err := f(); e.p.failure == nil {
			e.p.failure = err
		}
	})
	t.mustRun = true
}

func (e environment) Wait(ctx context.Context, ready func() bool) error {
	return e.w.running.wait(ctx, ready)
}

// node is the raft node as the etcd.Member sees it. It checks membership changes, and aims faults
// at them.
type node struct {
	*raftnode.Node
	p *process
}

func (n node) ChangeMembers(ctx context.Context, change raftnode.ConfChange) error {
	p, w := n.p, n.p.w
	heard, ever := p.published[change.Member]
	if silent := w.now - heard; w.running == p.pilot && change.Kind == raftnode.RemoveMember && ever && silent < replaceAfter*9/10 {
		w.fail("the autopilot of %v removes %v, which responded %v ago", p, w.named(change.Member), silent)
	}
	if change.Kind == raftnode.AddVoter && w.faulty() && w.rnd.IntN(4) == 0 {
		w.interrupt(p.member, change.Member)
	}
	return n.Node.ChangeMembers(ctx, change)
}

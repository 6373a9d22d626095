package cache

import (
	"context"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
)

// progress is the store revision that the cache has reached. One goroutine raises it, and any
// number may wait for it.
type progress struct {
	mu       sync.Mutex
	revision kv.Revision
	raised   chan struct{} // closed when revision increases; nil if there are no waiters
}

func (p *progress) get() kv.Revision {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revision
}

func (p *progress) raise(to kv.Revision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to <= p.revision {
		return
	}
	p.revision = to
	if p.raised != nil {
		close(p.raised)
		p.raised = nil
	}
}

// wait blocks until the revision is at least to. If ctx ends first, it returns the cause.
func (p *progress) wait(ctx context.Context, to kv.Revision) error {
	for {
		p.mu.Lock()
		if p.revision >= to {
			p.mu.Unlock()
			return nil
		}
		if p.raised == nil {
			p.raised = make(chan struct{})
		}
		raised := p.raised
		p.mu.Unlock()
		select {
		case <-raised:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

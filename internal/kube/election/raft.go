package election

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/internal/fence"
)

// Raft is the store member in the candidate's process.
type Raft interface {
	// Term returns the current term, and a context that ends when the term or its leader changes.
	Term(ctx context.Context) (Term, context.Context, context.CancelFunc)
	// Uniform reports whether all other candidates are known to follow Raft too. It must be cheap.
	Uniform() bool
}

// Term is a Raft term as one member sees it.
type Term struct {
	Number  uint64 // 0 while it knows no leader
	Leading bool
}

type sinceKey struct{}

// Since returns, for the context of a leader, from when the cluster is known to have been available.
// Without Raft that is now. A Raft election is no outage, and must not restart every long timer.
func Since(ctx context.Context) time.Time {
	if since, ok := ctx.Value(sinceKey{}).(time.Time); ok {
		return since
	}
	return time.Now()
}

// followRaft starts a new campaign with each term.
func followRaft(ctx context.Context, cfg Config, lead func(context.Context) error) (err error) {
	for since := time.Now(); err == nil && ctx.Err() == nil; {
		term, during, cancel := cfg.Raft.Term(ctx)
		if term.Leading {
			during = fence.WithTerm(during, term.Number)
		}
		var outage bool
		if began := time.Now(); term.Number == 0 {
			<-during.Done()
			outage = time.Since(began) > cfg.Timing.Renew
		} else {
			err = campaign(context.WithValue(during, sinceKey{}, since), cfg, term, lead)
			outage = during.Err() == nil // The Lease could not be renewed.
		}
		if cancel(); outage {
			since = time.Now()
		}
	}
	return err
}

// deposed reports whether this process was the Raft leader of a term that has ended.
func (t Term) deposed(ctx context.Context, raft Raft) bool {
	if !t.Leading {
		return false
	}
	now, _, cancel := raft.Term(ctx)
	cancel()
	return now != t
}

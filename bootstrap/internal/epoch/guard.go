package epoch

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/disk"
)

// File, in a node's data directory, holds what its Guard has seen.
const File = "epoch.json"

// sameRound spans two rounds of health checks.
const sameRound = 5 * time.Second

// seen is the newest state of the store that a node follows.
type seen struct {
	Cluster  uint64      `json:"cluster,string"`
	Epoch    kv.Revision `json:"epoch"`
	Revision kv.Revision `json:"revision"`
	// RolledBack are the members whose revision went back. They stay refused, because other writes
	// soon take them past Revision.
	RolledBack []uint64 `json:"rolledBack,omitempty"`
	// Lost refuses the other members too, which may start or join only after that. It ends if one is
	// ahead while a member of RolledBack is behind: the two are not in the same store then.
	Lost bool `json:"lost,omitempty"`
}

// continuedBy reports whether the member has all that was seen.
func (s seen) continuedBy(p Position) bool {
	return !s.Lost && p.Cluster == s.Cluster && p.Epoch == s.Epoch && p.Revision >= s.Revision && !slices.Contains(s.RolledBack, p.Member)
}

// Refusal is the error for a master that a node does not follow.
type Refusal struct {
	Master, Reason string
	Seen           kv.Revision
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("this node keeps its pods as they are and does not follow %s, which %s. Bring back the masters with the newer data, "+
		"or restore a backup. To go on with that master's data instead, run `xebec recover --above %d` on it", r.Master, r.Reason, r.Seen)
}

// Guard keeps a node from a store that lacks what the node has seen, because the kubelet would stop
// every pod that is missing there. It is safe for concurrent use.
type Guard struct {
	probe Prober
	file  string
	// Changed has a value when Save is urgent.
	Changed chan struct{}

	mu     sync.Mutex // guards the fields below
	seen   seen
	behind time.Time // when a member was last found behind
}

// OpenGuard continues from the last Save in dir. Without one, the guard accepts the first store
// that is ready.
func OpenGuard(dir string, probe Prober) *Guard {
	g := &Guard{probe: probe, file: filepath.Join(dir, File), Changed: make(chan struct{}, 1)}
	if text, err := os.ReadFile(g.file); err != nil || json.Unmarshal(text, &g.seen) != nil {
		g.seen = seen{}
	}
	return g
}

func (g *Guard) current() seen {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen
}

// Revision returns the highest revision that was seen.
func (g *Guard) Revision() kv.Revision { return g.current().Revision }

// Save writes what was seen.
func (g *Guard) Save() error {
	text, _ := json.Marshal(g.current()) // Its types cannot fail.
	return disk.ReplaceFile(g.file, text, 0o600)
}

// Admit returns nil if the node may connect to a master. One that has all that was seen need not be
// ready, so it stays usable under overload and without a quorum.
func (g *Guard) Admit(ctx context.Context, master string) error {
	before := g.current()
	if p, err := g.probe(ctx, master, Live); err != nil || p == (Position{}) || before.continuedBy(p) {
		return err
	}
	return g.Check(ctx, master)
}

// Check returns nil if a master is ready and the node may follow it.
func (g *Guard) Check(ctx context.Context, master string) error {
	before := g.current() // Another check may see a later revision while this one is under way.
	p, err := g.probe(ctx, master, Ready)
	if err != nil || p == (Position{}) {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &g.seen
	switch {
	case s.Cluster == 0 || p.Epoch > s.Epoch || p.Replaces(Position{Cluster: s.Cluster, Epoch: s.Epoch}):
		*s = seen{Cluster: p.Cluster, Epoch: p.Epoch, Revision: p.Revision}
		g.hurry()
		return nil
	case p.Epoch < s.Epoch:
		return &Refusal{master, "has a store from before the last recovery or restore", s.Revision}
	case p.Cluster != s.Cluster:
		return &Refusal{master, "has the store of another cluster", s.Revision}
	case p.Cluster == before.Cluster && p.Epoch == before.Epoch && p.Revision < before.Revision:
		if g.behind = time.Now(); !slices.Contains(s.RolledBack, p.Member) {
			s.RolledBack, s.Lost = append(s.RolledBack, p.Member), true
			g.hurry()
		}
	case slices.Contains(s.RolledBack, p.Member), s.Lost && time.Since(g.behind) > sameRound:
	default:
		if s.Lost {
			g.hurry()
		}
		s.Revision, s.Lost = max(s.Revision, p.Revision), false
		return nil
	}
	return &Refusal{master, "has lost writes, as when its disk is rolled back", s.Revision}
}

func (g *Guard) hurry() {
	select {
	case g.Changed <- struct{}{}:
	default:
	}
}

// Note saves the epoch of a master's store in its data directory, where it outlasts the store.
func Note(dir string, p Position) error {
	g := OpenGuard(dir, nil)
	if p.Epoch <= g.seen.Epoch {
		return nil
	}
	g.seen = seen{Cluster: p.Cluster, Epoch: p.Epoch, Revision: p.Epoch}
	return g.Save()
}

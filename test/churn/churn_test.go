// Package churn checks that a node leaks nothing while pods come and go and its processes are killed.
//
// The node is that of a cluster of `xebec up`, without the add-ons. The seed decides the pods, their
// deletions and the kills, but not how these interleave.
package churn

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	seed     = flag.Uint64("churn.seed", 1, "seed of the pods and kills")
	duration = flag.Duration("churn.time", 10*time.Second, "duration of the phase with kills")
	kills    = flag.Duration("churn.kills", 2*time.Second, "mean time between kills")
	rounds   = flag.Int("churn.rounds", 1, "how many pods of each kind run after the kills, to find leaked descriptors and goroutines")
)

// lanes is the number of pods that exist at a time in the phase with kills.
const lanes = 3

func TestChurn(t *testing.T) {
	t.Logf("-churn.seed=%d", *seed)
	n := start(t)

	ctx, cancel := context.WithTimeout(t.Context(), *duration)
	defer cancel()
	var group sync.WaitGroup
	for lane := range uint64(lanes) {
		group.Go(func() { n.churn(ctx, rand.New(rand.NewPCG(*seed, lane))) })
	}
	killed := n.killAtRandom(ctx, rand.New(rand.NewPCG(*seed, lanes)))
	group.Wait()
	t.Logf("%d pods, kills: %v", n.pods.Load(), killed)
	n.awaitEmpty()

	// A kill resets descriptors and goroutines, so these are compared within one process. The
	// first round starts what the process starts only on demand.
	n.runEachKind()
	n.awaitEmpty()
	before, err := n.usage()
	n.must(err)
	for range *rounds {
		n.runEachKind()
	}
	n.awaitEmpty()
	n.Eventually("descriptors and goroutines to be released", func() error {
		// The count includes requests in flight and idle connections.
		const tolerance = 4
		after, err := n.usage()
		switch {
		case err != nil:
			return err
		case after.started != before.started:
			t.Fatal("the node's process has restarted without being killed")
		case after.descriptors > before.descriptors+tolerance || after.goroutines > before.goroutines+tolerance:
			return fmt.Errorf("%v before, %v after", before, after)
		}
		t.Logf("%v before %d more pods, %v after", before, *rounds*len(kinds), after)
		return nil
	})
}

// killAtRandom kills containerd or the node's process until ctx ends, and returns how often each.
func (n *node) killAtRandom(ctx context.Context, random *rand.Rand) map[string]int {
	killed := map[string]int{}
	for wait.For(ctx, time.Duration(random.Int64N(int64(2**kills)))) {
		// The node's process is killed less often, because its restart back-off grows to 30 s.
		victim := containerdProcess
		if len(killed) == 0 || random.IntN(4) == 0 {
			victim = nodeProcess
		}
		if wait.Until(ctx, uptest.Limit, func(context.Context) error { return n.kill(victim) }) == nil {
			killed[victim]++
		} else if ctx.Err() == nil {
			n.Errorf("%s was not restarted", victim)
		}
	}
	if len(killed) == 0 {
		n.Error("nothing was killed: -churn.time is too short for -churn.kills")
	}
	return killed
}

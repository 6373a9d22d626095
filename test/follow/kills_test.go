package follow

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/internal/apis/followapi"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wait"
)

var (
	moves = flag.Uint64("follow.moves", 1, "number of moves with kills")
	seed  = flag.Uint64("follow.seed", 1, "the seed of the first one")
)

// load changes a store until ctx is done, and returns the keys whose creation was acknowledged.
func load(ctx context.Context, c *cluster, random *rand.Rand) (acknowledged []string) {
	var lease clientv3.LeaseID
	for i := 0; wait.For(ctx, 10*time.Millisecond); i++ {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		key, other := fmt.Sprint("kept/", i), fmt.Sprint("other/", random.IntN(50))
		r, err := c.Txn(ctx).Then(clientv3.OpPut(key, ""), clientv3.OpPut(other, key)).Commit()
		if err == nil {
			acknowledged = append(acknowledged, key)
		}
		switch n := random.IntN(100); { // Kills make any of these fail.
		case n < 2 && err == nil:
			c.Compact(ctx, r.Header.Revision-1)
		case n < 10:
			if r, err := c.Grant(ctx, 3600+int64(i)); err == nil {
				lease = r.ID
			}
		case n < 15:
			c.Revoke(ctx, lease)
		case n < 25:
			c.Delete(ctx, other, clientv3.WithPrefix())
		case n < 50:
			c.Put(ctx, other, "", clientv3.WithLease(lease))
		}
		cancel()
	}
	return acknowledged
}

func TestKills(t *testing.T) {
	t.Parallel()
	for n := *seed; n < *seed+*moves; n++ {
		t.Run(fmt.Sprint("seed", n), func(t *testing.T) {
			t.Parallel()
			moveWithKills(t, n)
		})
	}
}

func moveWithKills(t *testing.T, seed uint64) {
	random, source := rand.New(rand.NewPCG(seed, 0)), startSource(t, 3)
	loading, stop := context.WithCancel(t.Context())
	defer stop()
	acknowledged := make(chan []string, 1)
	go func() { acknowledged <- load(loading, source, rand.New(rand.NewPCG(seed, 1))) }()
	follower := source.startFollower(3)
	// The waits choose the moments of the kills.
	restartWithin := func(d time.Duration) {
		wait.For(loading, time.Duration(random.Int64N(int64(d))))
		victims := &cluster{members: []*cluster{source, follower}[random.IntN(2)].members}
		if i := random.IntN(5); i < 3 {
			victims.members = victims.members[i : i+1]
		}
		victims.kill()
		victims.start()
	}
	for range 3 {
		restartWithin(2 * time.Second)
	}
	follower.awaitRevision(source.put("caught up", ""))

	var refusal error
	var promoting sync.WaitGroup
	running, ended := context.WithCancel(loading)
	promoting.Go(func() {
		defer ended()
		_, refusal = follower.run("promote", "--max-pause=10s")
	})
	for running.Err() == nil && !errors.Is(errorOf(source.Delete(running, "absent")), rpctypes.ErrCorrupt) {
	}
	restartWithin(20 * time.Millisecond)
	promoting.Wait()
	if refusal != nil {
		t.Log("refused:", refusal)
		if s := follower.awaitRevision(source.put("unfenced", "")); s.Phase != followapi.Following {
			t.Fatalf("after the refusal: %+v", s)
		}
		waittest.Until(t, "the next promotion", func() error { return errorOf(follower.run("promote", "--max-pause=1m")) })
	}

	stop()
	keys, all := <-acknowledged, source.dump()
	follower.equals(all)
	for _, key := range keys {
		if !slices.ContainsFunc(all, func(line string) bool { return strings.HasPrefix(line, key+"=") }) {
			t.Fatalf("the acknowledged %s is lost", key)
		}
	}
	waittest.UntilTrue(t, "the source is fenced", func() bool { return errors.Is(errorOf(source.Delete(t.Context(), "absent")), rpctypes.ErrCorrupt) })
	t.Logf("identical with %d acknowledged writes, and at revision %d", len(keys), follower.put("promoted", ""))
}

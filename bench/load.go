package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// prefix of all keys that the benchmark writes. A store with other data loses nothing.
const prefix = "xebec-bench/"

// everything is the prefix as an option of a read.
func everything() clientv3.OpOption { return clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)) }

// key returns the name of key n. Neighbouring numbers have distant names, as the names of pods have.
func key(n int) string {
	const golden = 0x9E3779B1 // odd, so that no two numbers below 2³² share a name
	return fmt.Sprintf(prefix+"pods/%08x", uint32(n)*golden)
}

// worker does one operation after the other.
type worker struct {
	*clientv3.Client
	target *Target
	id     int
	done   int // operations that it has behind it
	random *rand.ChaCha8
}

func newWorker(t *Target, id int) *worker {
	w := &worker{Client: t.Clients[id%len(t.Clients)], target: t, id: id}
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], t.workers.Add(1))
	w.random = rand.NewChaCha8(seed)
	return w
}

// value returns fresh random bytes: nothing that a store could compress, or find a second time.
func (w *worker) value(size int) string {
	b := make([]byte, size)
	w.random.Read(b) // cannot fail
	return string(b)
}

// newKey returns the name of a key that no load on this store was given before.
func (w *worker) newKey() string { return key(int(w.target.keys.Add(1))) }

// pick returns a number below n.
func (w *worker) pick(n int) int { return int(w.random.Uint64() % uint64(n)) }

// gaps finds the longest time between two responses. It is safe for concurrent use.
type gaps struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

// answered records a response and returns its time.
func (g *gaps) answered() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.longest, g.last = max(g.longest, now.Sub(g.last)), now
	return now
}

// take returns the longest gap since the last call, the one that is still open included.
func (g *gaps) take() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	longest := max(g.longest, time.Since(g.last))
	g.longest = 0
	return longest
}

// closed is a closed-loop load: it keeps inFlight operations running for t.Duration.
func closed(inFlight int, operation func(ctx context.Context, w *worker) error) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		latencies := make([][]time.Duration, inFlight)
		group, ctx := errgroup.WithContext(ctx)
		begin := time.Now()
		gaps := &gaps{last: begin}
		for id := range inFlight {
			group.Go(func() error {
				w := newWorker(t, id)
				for now := time.Now(); now.Sub(begin) < t.Duration; w.done++ {
					if err := operation(ctx, w); err != nil {
						return err
					}
					end := gaps.answered()
					latencies[id] = append(latencies[id], end.Sub(now))
					now = end
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return Outcome{}, err
		}
		gap, all := gaps.take(), slices.Concat(latencies...)
		return Outcome{Operations: len(all), Latencies: all, Gap: gap}, nil
	}
}

// counted does operations 0 to count-1, inFlight of them at a time.
func counted(count, inFlight int, operation func(ctx context.Context, w *worker, n int) error) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		var next atomic.Int64
		latencies := make([]time.Duration, count)
		group, ctx := errgroup.WithContext(ctx)
		for id := range inFlight {
			group.Go(func() error {
				w := newWorker(t, id)
				for n := int(next.Add(1)) - 1; n < count; n = int(next.Add(1)) - 1 {
					start := time.Now()
					if err := operation(ctx, w, n); err != nil {
						return err
					}
					latencies[n] = time.Since(start)
				}
				return nil
			})
		}
		return Outcome{Operations: count, Latencies: latencies}, group.Wait()
	}
}

// fill writes keys 0 to keys-1 with 256-byte values, in batched transactions. An operation is a
// key.
func fill(keys, together int) Load { return fillWith(keys, together, 256) }

// fillWith is fill with values of another size.
func fillWith(keys, together, size int) Load {
	load := counted(keys/together, max(16, 256/together), func(ctx context.Context, w *worker, n int) error {
		puts := make([]clientv3.Op, together)
		for i := range puts {
			puts[i] = clientv3.OpPut(key(n*together+i), w.value(size))
		}
		_, err := w.Txn(ctx).Then(puts...).Commit()
		return err
	})
	return func(ctx context.Context, t *Target) (Outcome, error) {
		result, err := load(ctx, t)
		result.Operations = keys
		return result, err
	}
}

// times does a load again and again.
func times(n int, load Load) Load { return inOrder(slices.Repeat([]Load{load}, n)...) }

// inOrder does one load after the other.
func inOrder(loads ...Load) Load {
	return func(ctx context.Context, t *Target) (last Outcome, err error) {
		for _, load := range loads {
			if last, err = load(ctx, t); err != nil {
				return Outcome{}, err
			}
		}
		return last, nil
	}
}

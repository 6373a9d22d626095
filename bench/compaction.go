package bench

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/wait"
)

// overwrite writes the first keys again and again.
func overwrite(keys, inFlight int) Load {
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		_, err := w.Put(ctx, key(w.pick(keys)), w.value(256))
		return err
	})
}

// steadily overwrites 20 of the first keys every 10 ms. The fixed rate gives every system the same
// history to keep. A system that cannot keep up shows a lower throughput.
func steadily(keys int, period time.Duration) Load {
	const together, every = 20, 10 * time.Millisecond
	return func(ctx context.Context, t *Target) (result Outcome, err error) {
		w, begin := newWorker(t, 0), time.Now()
		gaps := &gaps{last: begin}
		for due := time.Duration(0); time.Since(begin) < period; due += every {
			if !wait.For(ctx, due-time.Since(begin)) {
				return Outcome{}, context.Cause(ctx)
			}
			puts, first := make([]clientv3.Op, together), w.pick(keys)
			for i := range puts {
				puts[i] = clientv3.OpPut(key((first+i)%keys), w.value(256))
			}
			start := time.Now()
			if _, err := w.Txn(ctx).Then(puts...).Commit(); err != nil {
				return Outcome{}, err
			}
			result.Latencies = append(result.Latencies, gaps.answered().Sub(start))
			result.Operations += together
		}
		result.Gap = gaps.take()
		return result, nil
	}
}

// compact removes all history before now, and returns when it is gone.
func compact(ctx context.Context, t *Target) error {
	now, err := t.Clients[0].Get(ctx, prefix)
	if err != nil {
		return err
	}
	_, err = t.Clients[0].Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical())
	return err
}

// compactedEvery compacts the history periodically during a load.
func compactedEvery(interval time.Duration, load Load) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		compacting, stop := context.WithCancel(ctx)
		var group errgroup.Group
		group.Go(func() error {
			for next := time.Now().Add(interval); wait.For(compacting, time.Until(next)); next = next.Add(interval) {
				if err := compact(compacting, t); err != nil && compacting.Err() == nil {
					return err
				}
			}
			return nil
		})
		result, err := load(ctx, t)
		stop()
		return result, errors.Join(err, group.Wait())
	}
}

// compactUnder compacts all history and repeats a load until the compaction ends. The latency is
// the compaction's, and the gap is the load's.
func compactUnder(load Load) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		var gap time.Duration
		compacting, done := context.WithCancel(ctx)
		var group errgroup.Group
		group.Go(func() error {
			for compacting.Err() == nil {
				result, err := load(ctx, t)
				if err != nil {
					return err
				}
				gap = max(gap, result.Gap)
			}
			return nil
		})
		start := time.Now()
		err := compact(ctx, t)
		took := time.Since(start)
		done()
		err = errors.Join(err, group.Wait())
		return Outcome{Latencies: []time.Duration{took}, Gap: gap}, err
	}
}

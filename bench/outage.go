package bench

import (
	"context"
	"sync"
	"time"
)

// restart stops the first member gracefully and starts it again. The latency is the time from its
// process start to its first response.
func restart(ctx context.Context, t *Target) (Outcome, error) {
	if err := t.Cluster.Stop(ctx, 0); err != nil {
		return Outcome{}, err
	}
	start := time.Now()
	if err := t.Cluster.Start(ctx, 0); err != nil {
		return Outcome{}, err
	}
	return Outcome{Operations: 1, Latencies: []time.Duration{time.Since(start)}}, nil
}

// addMember adds an empty member. The latency is the time from its process start until it has
// caught up.
func addMember(ctx context.Context, t *Target) (Outcome, error) {
	took, err := t.Cluster.Add(ctx)
	return Outcome{Operations: 1, Latencies: []time.Duration{took}}, err
}

// trials is how many times a run stops a leader, which gives 20 trials in five pairs.
const trials = 4

// outage stops the leader under write load, waits for a new leader, and restarts the member. A
// latency is the longest time without an acknowledged write between the stop and the member's
// return.
func outage(end func(c *Cluster, ctx context.Context, member int) error) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		writes := &openWrites{gaps: gaps{last: time.Now()}}
		ctx, cancel := context.WithCancel(ctx)
		var writing sync.WaitGroup
		writing.Go(func() { writes.run(ctx, t) })
		defer writing.Wait()
		defer cancel()

		var result Outcome
		var first time.Time // when the first leader was ended
		for range trials {
			leader, err := t.Cluster.Leader(ctx, -1)
			if err != nil {
				return Outcome{}, err
			}
			writes.gaps.take()
			if first.IsZero() {
				first = time.Now()
			}
			if err := end(t.Cluster, ctx, leader); err != nil {
				return Outcome{}, err
			}
			if _, err := t.Cluster.Leader(ctx, leader); err != nil {
				return Outcome{}, err
			}
			if err := t.Cluster.Start(ctx, leader); err != nil {
				return Outcome{}, err
			}
			result.Latencies = append(result.Latencies, writes.gaps.take())
		}
		result.Acknowledged = writes.around(first)
		return result, nil
	}
}

// The time window and resolution with which an outage is recorded for its plot.
const (
	outageBefore = 200 * time.Millisecond
	outageAfter  = 2 * time.Second
	outageStep   = 10 * time.Millisecond
)

// openWrites is an open-loop load of one write every 2 ms. A request that was lost with the leader
// therefore does not hide that a new leader is serving.
type openWrites struct {
	gaps      gaps
	mu        sync.Mutex
	all       []time.Time     // when each write was acknowledged
	latencies []time.Duration // and how long it took
}

func (o *openWrites) run(ctx context.Context, t *Target) {
	var pending sync.WaitGroup
	defer pending.Wait()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	w := newWorker(t, 0)
	for n := 0; ; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		client, value := t.Clients[n%len(t.Clients)], w.value(256)
		pending.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // so there are never more than 2,500
			defer cancel()
			sent := time.Now()
			if _, err := client.Put(ctx, key(n), value); err == nil { // while there is no leader, errors are what we expect
				o.acknowledged(sent)
			}
		})
	}
}

func (o *openWrites) acknowledged(sent time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all = append(o.all, o.gaps.answered())
	o.latencies = append(o.latencies, time.Since(sent))
}

// around counts the acknowledged writes in each outageStep around a moment.
func (o *openWrites) around(moment time.Time) []int {
	o.mu.Lock()
	defer o.mu.Unlock()
	steps := make([]int, (outageBefore+outageAfter)/outageStep)
	for _, at := range o.all {
		if i := int((at.Sub(moment) + outageBefore) / outageStep); at.After(moment.Add(-outageBefore)) && i < len(steps) {
			steps[i]++
		}
	}
	return steps
}

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// put writes new keys.
func put(size, inFlight int) Load {
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		_, err := w.Put(ctx, w.newKey(), w.value(size))
		return err
	})
}

// putKeys is put(256, 64) for a number of keys, so that both systems end up with the same data.
func putKeys(keys int) Load {
	return counted(keys, 64, func(ctx context.Context, w *worker, _ int) error {
		_, err := w.Put(ctx, w.newKey(), w.value(256))
		return err
	})
}

// putInOrder writes new keys. Each worker writes its own in sequence, so they are adjacent in the
// store.
func putInOrder(size, inFlight int) Load {
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		_, err := w.Put(ctx, fmt.Sprintf(prefix+"events/%04d/%09d", w.id, w.done), w.value(size))
		return err
	})
}

// create is how Kubernetes creates an object.
func create(inFlight int) Load {
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		name := w.newKey()
		answer, err := w.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(name), "=", 0)).
			Then(clientv3.OpPut(name, w.value(256))).
			Else(clientv3.OpGet(name)).Commit()
		if err == nil && !answer.Succeeded {
			err = fmt.Errorf("%s exists", name)
		}
		return err
	})
}

// update is Kubernetes' compare-and-swap: it writes an object only if its revision is unchanged.
// Each worker has its own object.
func update(inFlight int) Load {
	revisions := make([]int64, inFlight)
	load := closed(inFlight, func(ctx context.Context, w *worker) error {
		name := fmt.Sprintf(prefix+"leases/%04d", w.id)
		answer, err := w.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(name), "=", revisions[w.id])).
			Then(clientv3.OpPut(name, w.value(256))).
			Else(clientv3.OpGet(name)).Commit()
		if err == nil && !answer.Succeeded {
			err = fmt.Errorf("%s has changed", name)
		}
		if err == nil {
			revisions[w.id] = answer.Header.Revision
		}
		return err
	})
	return func(ctx context.Context, t *Target) (Outcome, error) {
		clear(revisions) // none of them exists yet
		return load(ctx, t)
	}
}

// readAll reads all keys once through each connection, so that every member's caches are warm.
func readAll(ctx context.Context, t *Target) (Outcome, error) {
	for _, c := range t.Clients {
		if _, err := c.Get(ctx, prefix, clientv3.WithPrefix()); err != nil {
			return Outcome{}, err
		}
	}
	return Outcome{}, nil
}

// get reads one of 50,000 keys.
func get(inFlight int, options ...clientv3.OpOption) Load {
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		answer, err := w.Get(ctx, key(w.pick(50_000)), options...)
		if err == nil && len(answer.Kvs) != 1 {
			err = fmt.Errorf("%d keys where one was written", len(answer.Kvs))
		}
		return err
	})
}

// list reads from one of the first `from` keys to the end of all, as far as the options let it.
func list(inFlight, from int, options ...clientv3.OpOption) Load {
	options = append(options, everything())
	return closed(inFlight, func(ctx context.Context, w *worker) error {
		answer, err := w.Get(ctx, key(w.pick(from)), options...)
		if err == nil && answer.Count == 0 {
			err = fmt.Errorf("nothing there")
		}
		return err
	})
}

// role is a member's raft role.
type role string

const leader, followers role = "leader", "followers"

// from puts a load on the members with one role only.
func from(r role, load Load) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		some := &Target{Duration: t.Duration}
		for _, c := range t.Clients {
			status, err := c.Status(ctx, c.Endpoints()[0])
			if err != nil {
				return Outcome{}, err
			}
			if leads := status.Header.MemberId == status.Leader; leads == (r == leader) {
				some.Clients = append(some.Clients, c)
			}
		}
		if len(some.Clients) == 0 {
			return Outcome{}, fmt.Errorf("no %s among the endpoints", r)
		}
		return load(ctx, some)
	}
}

// pages reads all keys at one revision, page by page. An operation is a key, and a latency is the
// time of one page.
func pages(size int64) Load {
	return func(ctx context.Context, t *Target) (result Outcome, err error) {
		from, end := prefix, clientv3.GetPrefixRangeEnd(prefix)
		for revision := int64(0); ; {
			start := time.Now()
			page, err := t.Clients[0].Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(size), clientv3.WithRev(revision))
			if err != nil {
				return Outcome{}, err
			}
			result.Latencies = append(result.Latencies, time.Since(start))
			result.Operations += len(page.Kvs)
			if !page.More {
				return result, nil
			}
			from, revision = string(page.Kvs[len(page.Kvs)-1].Key)+"\x00", page.Header.Revision
		}
	}
}

// wholeRanges reads all keys in one response, several times concurrently. The peak memory shows
// what that costs the servers.
func wholeRanges(together int) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		result := Outcome{Operations: together, Latencies: make([]time.Duration, together)}
		group, ctx := errgroup.WithContext(ctx)
		for i := range together {
			group.Go(func() error {
				start := time.Now()
				answer, err := t.Clients[i%len(t.Clients)].Get(ctx, prefix, everything())
				if err == nil && answer.Count == 0 {
					err = errors.New("nothing there")
				}
				result.Latencies[i] = time.Since(start)
				return err
			})
		}
		return result, group.Wait()
	}
}

// saveSnapshot reads a snapshot to its end.
func saveSnapshot(ctx context.Context, t *Target) (Outcome, error) {
	start := time.Now()
	stream, err := t.Clients[0].Snapshot(ctx)
	if err != nil {
		return Outcome{}, err
	}
	defer stream.Close()
	_, err = io.Copy(io.Discard, stream)
	return Outcome{Operations: 1, Latencies: []time.Duration{time.Since(start)}}, err
}

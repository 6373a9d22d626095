// Package client implements apiserver/storage.KV with etcd's client, for any remote server of the
// etcd v3 API. It returns the same results and errors as an in-process etcd.Member, which package
// etcd/conformance checks.
package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/api/kv"
)

// KV is a store behind a client. Its methods may be called from any goroutine.
type KV struct {
	client *clientv3.Client
	kv     pb.KVClient  // repeats reads when a server is lost, and writes only if they cannot have arrived
	asked  atomic.Int64 // when progress was last asked for: unix nanoseconds
}

// New uses a client, which the caller closes in the end.
func New(c *clientv3.Client) *KV { return &KV{client: c, kv: clientv3.RetryKVClient(c)} }

// Range returns the keys of a span.
func (c *KV) Range(ctx context.Context, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	resp, err := c.kv.Range(ctx, rangeRequest(r))
	if err != nil {
		return nil, translate(ctx, err)
	}
	return rangeResponse(resp, kv.Revision(resp.GetHeader().GetRevision())), nil
}

// Txn carries out a transaction.
func (c *KV) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	resp, err := c.kv.Txn(ctx, txnRequest(r))
	if err != nil {
		return nil, translate(ctx, err)
	}
	return txnResponse(resp, kv.Revision(resp.GetHeader().GetRevision())), nil
}

// Compact discards the history before a revision.
func (c *KV) Compact(ctx context.Context, revision kv.Revision) error {
	_, err := c.kv.Compact(ctx, &pb.CompactionRequest{Revision: int64(revision)})
	return translate(ctx, err)
}

// refusals are the errors that the callers of a KV decide by.
var refusals = map[error]error{
	rpctypes.ErrCompacted:                  kv.ErrCompacted,
	rpctypes.ErrFutureRev:                  kv.ErrFutureRevision,
	rpctypes.ErrKeyNotFound:                kv.ErrKeyNotFound,
	rpctypes.ErrLeaseNotFound:              kv.ErrLeaseNotFound,
	rpctypes.ErrLeaseExist:                 kv.ErrLeaseExists,
	rpctypes.ErrTooManyRequests:            kv.ErrTooManyRequests,
	rpctypes.ErrNoLeader:                   kv.ErrNoLeader,
	rpctypes.ErrTimeout:                    kv.ErrTimeout,
	rpctypes.ErrTimeoutDueToLeaderFail:     kv.ErrTimeout,
	rpctypes.ErrTimeoutDueToConnectionLost: kv.ErrTimeout,
	rpctypes.ErrNoSpace:                    kv.ErrNoSpace,
	rpctypes.ErrStopped:                    kv.ErrStopped,
}

// translate converts a server's error to the corresponding error of api/kv. A cancelled context is
// reported as a Member reports it.
func translate(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if refusal, known := refusals[rpctypes.Error(err)]; known {
		return refusal
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return kv.ErrTimeout
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Watch is a cursor over the changes of a span. One goroutine uses it.
type Watch = interface {
	Next(context.Context) (kv.WatchResponse, error)
	Close()
}

type watch struct {
	owner     *KV
	ctx       context.Context // of the stream; ends with Close
	cancel    context.CancelFunc
	responses clientv3.WatchChan
	next      kv.Revision // what comes before is known
}

// idleProgress is how often a watch on an idle span reports its revision. All watches share one
// progress request.
const idleProgress = 2 * time.Second

// Watch watches a span for changes. ctx applies only to creating the watch.
func (c *KV) Watch(ctx context.Context, r kv.WatchRequest) (Watch, error) {
	w := &watch{owner: c, next: r.Start}
	// A server without a leader may never receive changes, so the stream must fail and reconnect to
	// another.
	w.ctx, w.cancel = context.WithCancel(clientv3.WithRequireLeader(context.WithoutCancel(ctx)))
	options := []clientv3.OpOption{clientv3.WithCreatedNotify(), clientv3.WithFragment(), clientv3.WithRev(int64(r.Start))}
	if !r.Single() {
		options = append(options, clientv3.WithRange(string(r.End)))
	}
	if r.PrevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	if r.NoPut {
		options = append(options, clientv3.WithFilterPut())
	}
	if r.NoDelete {
		options = append(options, clientv3.WithFilterDelete())
	}
	w.responses = c.client.Watch(w.ctx, string(r.Key), options...)
	// "From now on" must mean from before this returns.
	created, err := w.receive(ctx)
	if err != nil {
		w.cancel()
		return nil, err
	}
	if w.next == 0 {
		w.next = kv.Revision(created.Header.GetRevision()) + 1
	}
	return w, nil
}

func (w *watch) receive(ctx context.Context) (clientv3.WatchResponse, error) {
	select {
	case resp, open := <-w.responses:
		if !open {
			return resp, kv.ErrStopped
		}
		if resp.CompactRevision != 0 {
			return resp, kv.ErrCompacted
		}
		return resp, translate(w.ctx, resp.Err())
	case <-ctx.Done():
		return clientv3.WatchResponse{}, context.Cause(ctx)
	}
}

var errIdle = errors.New("nothing happened")

// Next waits for the next changes. On an idle span it returns a response without events every few
// seconds.
func (w *watch) Next(ctx context.Context) (kv.WatchResponse, error) {
	for {
		waiting, cancel := context.WithTimeoutCause(ctx, idleProgress, errIdle)
		resp, err := w.receive(waiting)
		cancel()
		switch {
		case errors.Is(err, errIdle):
			if err := w.owner.askProgress(w.ctx); err != nil {
				return kv.WatchResponse{}, fmt.Errorf("ask for progress: %w", err)
			}
		case err != nil:
			return kv.WatchResponse{}, err
		case len(resp.Events) > 0:
			out := kv.WatchResponse{Events: events(resp.Events)}
			// While a watch catches up, the header is ahead of the events.
			out.Revision = out.Events[len(out.Events)-1].KV.ModRevision
			w.next = out.Revision + 1
			return out, nil
		case resp.IsProgressNotify() && kv.Revision(resp.Header.Revision) >= w.next-1:
			return kv.WatchResponse{Revision: kv.Revision(resp.Header.Revision)}, nil
		}
	}
}

// askProgress requests a progress notification for all watches, unless another watch just did.
func (c *KV) askProgress(ctx context.Context) error {
	now, last := time.Now().UnixNano(), c.asked.Load()
	if now-last < int64(idleProgress/2) || !c.asked.CompareAndSwap(last, now) {
		return nil
	}
	return translate(ctx, c.client.RequestProgress(ctx))
}

// Close ends the watch.
func (w *watch) Close() { w.cancel() }

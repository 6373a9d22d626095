package source

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
)

// Limits on the responses that are read ahead.
const (
	aheadResponses = 1000
	aheadBytes     = 16 << 20
)

// watch is a stream without etcd's client, which would buffer events without a bound, and hide a
// reconnection to another cluster.
type watch struct {
	responses chan *pb.WatchResponse // closed after err is set
	err       error
	room      *semaphore.Weighted
	cancel    context.CancelFunc
	reader    sync.WaitGroup
}

func weight(r *pb.WatchResponse) int64 { return min(int64(proto.Size(r)), aheadBytes) }

// stream passes responses with events to deliver until it fails, and returns the compact revision
// if that was the reason.
func (m *member) stream(ctx context.Context, r *pb.WatchCreateRequest, deliver func(*pb.WatchResponse) error) (kv.Revision, error) {
	stream, err := pb.NewWatchClient(m.client.ActiveConnection()).Watch(clientv3.WithRequireLeader(ctx), grpc.MaxCallRecvMsgSize(maxMessage))
	if err != nil {
		return 0, err
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}) // Recv has the better error.
	for {
		response, err := stream.Recv()
		if err == nil {
			err = m.checkCluster(response.Header)
		}
		switch {
		case err != nil:
			return 0, err
		case response.CompactRevision != 0:
			return kv.Revision(response.CompactRevision), kv.ErrCompacted
		case response.Canceled:
			return 0, fmt.Errorf("cancelled by the server: %s", response.CancelReason)
		case len(response.Events) > 0:
			if err := deliver(response); err != nil {
				return 0, err
			}
		}
	}
}

func (r *Remote) Watch(ctx context.Context, from kv.Revision) {
	r.stopWatch()
	w := &watch{responses: make(chan *pb.WatchResponse, aheadResponses), room: semaphore.NewWeighted(aheadBytes)}
	ctx, w.cancel = context.WithCancel(ctx)
	r.watch = w
	w.reader.Go(func() {
		defer close(w.responses)
		all := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: int64(from)}
		_, w.err = r.stream(ctx, all, func(response *pb.WatchResponse) error {
			if err := w.room.Acquire(ctx, weight(response)); err != nil {
				return err
			}
			select {
			case w.responses <- response:
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	})
}

func (r *Remote) stopWatch() {
	if r.watch != nil {
		r.watch.cancel()
		r.watch.reader.Wait()
		r.watch = nil
	}
}

func (r *Remote) Next(ctx context.Context, wait time.Duration) ([]kv.Event, error) {
	w := r.watch
	var events []kv.Event
	if len(w.responses) == 0 {
		select {
		case response, open := <-w.responses:
			if !open {
				return nil, w.err
			}
			events = w.take(events, response)
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for range len(w.responses) {
		events = w.take(events, <-w.responses)
	}
	return events, nil
}

func (w *watch) take(events []kv.Event, response *pb.WatchResponse) []kv.Event {
	w.room.Release(weight(response))
	for _, e := range response.Events {
		k := e.Kv
		events = append(events, kv.Event{Type: kv.EventType(e.Type), KV: kv.KeyValue{
			Key: k.GetKey(), Value: k.GetValue(), Version: k.GetVersion(), Lease: kv.LeaseID(k.GetLease()),
			CreateRevision: kv.Revision(k.GetCreateRevision()), ModRevision: kv.Revision(k.GetModRevision()),
		}})
	}
	return events
}

// CompactRevision provokes the only cheap response that has it.
func (m *member) CompactRevision(ctx context.Context) (kv.Revision, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	floor, err := m.stream(ctx, &pb.WatchCreateRequest{Key: []byte{0}, StartRevision: 1}, func(*pb.WatchResponse) error { return nil })
	if floor == 0 {
		return 0, err
	}
	return floor, nil
}

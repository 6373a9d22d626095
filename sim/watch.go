package sim

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/sim/model"
	"github.com/xebec-io/xebec/store"
)

// watchClient watches several spans on one stream of etcd's Watch service. Like etcd's client, it
// resumes on another member after losing its connection. The model checks what it receives.
type watchClient struct {
	w        *World
	pace     time.Duration // mean time between polls; some clients fall behind
	watchers []*watcher    // the index plus one is the watch ID
	p        *process      // nil: there is no connection
	stream   *rpc.WatchStream
}

type watcher struct {
	request kv.WatchRequest
	model   *model.Watch
	first   kv.Revision // the start revision requested from the current member
	parts   []kv.Event  // the fragments of an incomplete response
	lost    bool        // the member cancelled the watch because of a compaction
}

func (w *World) startWatchers() {
	for range 3 {
		a := &watchClient{w: w, pace: []time.Duration{10 * time.Millisecond, 50 * time.Millisecond, time.Second}[w.rnd.IntN(3)]}
		for i := range 2 {
			r := kv.WatchRequest{Span: w.span(), PrevKV: w.rnd.IntN(2) == 0, NoPut: w.rnd.IntN(5) == 0, NoDelete: w.rnd.IntN(5) == 0}
			if i == 0 {
				r = kv.WatchRequest{Span: kv.Span{Key: []byte{0}, End: []byte{0}}, PrevKV: true} // everything
			}
			a.watchers = append(a.watchers, &watcher{request: r, model: w.checker.model.Watch(r, 2)}) // the empty store has revision 1
		}
		w.watchClients = append(w.watchClients, a)
		a.poll()
	}
}

// poll receives the pending responses and schedules the next poll, sometimes on another member.
func (a *watchClient) poll() {
	pace := a.pace
	if a.w.recovering {
		pace = 10 * time.Millisecond
	}
	a.w.after(a.w.exponential(pace), a.poll)
	if a.p != nil && (a.p.run != a.p || !a.w.recovering && a.w.rnd.IntN(20) == 0) {
		if a.p.run == a.p {
			a.stream.Close()
		}
		a.p = nil
	}
	if err := a.listen(); a.w.cfg.Follow && status.Convert(err).Message() == store.ErrIncomplete.Error() {
		a.stream.Close()
		a.p = nil
	} else if err != nil {
		a.w.fail("watch at %v: %w", a.p, err)
	}
}

func (a *watchClient) listen() error {
	if a.p == nil {
		if a.p = a.w.randomProcess(); a.p == nil {
			return nil
		}
		a.stream = rpc.SimulateWatch(a.p.sim.Member, a, 100)
		for id := range a.watchers {
			if err := a.create(id); err != nil {
				return err
			}
		}
	}
	for id, c := range a.watchers {
		if c.lost {
			if err := a.create(id); err != nil {
				return err
			}
		}
	}
	for more := true; more && a.w.failure == nil; {
		var err error
		if more, err = a.stream.Deliver(); err != nil {
			return err
		}
	}
	if a.w.recovering || a.w.rnd.IntN(3) == 0 {
		return a.stream.Notify()
	}
	if a.w.rnd.IntN(3) == 0 {
		return a.stream.Handle(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	}
	return nil
}

func (a *watchClient) create(id int) error {
	c := a.watchers[id]
	c.model.Resume()
	c.first, c.parts, c.lost = c.model.Next, nil, false
	r := &pb.WatchCreateRequest{
		WatchId: int64(id + 1), Key: c.request.Key, RangeEnd: c.request.End, StartRevision: int64(c.model.Next),
		PrevKv: c.request.PrevKV, ProgressNotify: true, Fragment: true,
	}
	if c.request.NoPut {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_NOPUT)
	}
	if c.request.NoDelete {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_NODELETE)
	}
	return a.stream.Handle(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
}

// Context returns the stream's context, which has no credentials.
func (a *watchClient) Context() context.Context { return a.p.context() }

// Send receives a response from the member.
func (a *watchClient) Send(r *pb.WatchResponse) error {
	if r.WatchId == -1 && !r.Created { // progress of all watchers
		for _, c := range a.watchers {
			a.progress(c, r)
		}
		return nil
	}
	if r.WatchId < 1 || int(r.WatchId) > len(a.watchers) {
		a.w.fail("%v sends %v", a.p, r)
		return nil
	}
	c := a.watchers[r.WatchId-1]
	switch {
	case r.CompactRevision != 0:
		c.lost = true
		a.check(c.model.Compacted(kv.Revision(r.CompactRevision)))
	case r.Canceled:
		a.w.fail("%v ends a watch: %v", a.p, r)
	case r.Created:
	case len(r.Events) == 0:
		a.progress(c, r)
	default:
		for _, e := range r.Events {
			c.parts = append(c.parts, eventOf(e))
		}
		a.w.report.Events += len(r.Events)
		if !r.Fragment {
			a.check(c.model.Take(kv.WatchResponse{Events: c.parts, Revision: kv.Revision(r.Header.Revision)}))
			c.parts = nil
		}
	}
	return nil
}

// progress handles a notification that a watcher has seen everything up to a revision.
func (a *watchClient) progress(c *watcher, r *pb.WatchResponse) {
	switch upTo := kv.Revision(r.Header.Revision); {
	case c.lost:
	case upTo < c.first: // a member that is behind must not report progress
		a.w.fail("%v tells a watcher from revision %d that it has seen everything up to %d", a.p, c.first, upTo)
	default:
		a.check(c.model.Take(kv.WatchResponse{Revision: upTo}))
	}
}

func (a *watchClient) check(err error) {
	if err != nil {
		a.w.fail("a watcher at %v: %w", a.p, err)
	}
}

func eventOf(e *mvccpb.Event) kv.Event {
	out := kv.Event{Type: kv.EventType(e.Type), KV: pairOf(e.Kv)}
	if e.PrevKv != nil {
		out.PrevKV = new(pairOf(e.PrevKv))
	}
	return out
}

func pairOf(k *mvccpb.KeyValue) kv.KeyValue {
	return kv.KeyValue{
		Key: k.Key, Value: k.Value, CreateRevision: kv.Revision(k.CreateRevision), ModRevision: kv.Revision(k.ModRevision),
		Version: k.Version, Lease: kv.LeaseID(k.Lease),
	}
}

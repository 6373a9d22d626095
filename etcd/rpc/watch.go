package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/message"
	"github.com/xebec-io/xebec/store"
)

const (
	// noWatch is the watch ID in responses that concern no watcher, or all watchers of the stream.
	noWatch = -1
	// maxWatchers bounds the watchers on one stream. Each holds a cursor of a few hundred bytes.
	maxWatchers = 100_000
)

type watchService struct {
	pb.UnimplementedWatchServer
	open             prometheus.Gauge // streams
	member           *etcd.Member
	progressInterval time.Duration
	maxResponse      int // bytes, for watchers that asked for fragments
	encoded          atomic.Pointer[encodedEvents]
}

// encodedEvents is a slice of events and its encoding. Identical watchers get the same slice from
// the store, usually in quick succession, so the last encoding is cached.
type encodedEvents struct {
	events []kv.Event
	bytes  []byte
}

func (s *watchService) encode(events []kv.Event) []byte {
	if last := s.encoded.Load(); last != nil && len(last.events) == len(events) && &last.events[0] == &events[0] {
		return last.bytes
	}
	e := &encodedEvents{events, message.AppendEvents(nil, events)}
	s.encoded.Store(e)
	return e.bytes
}

// eventsResponse is a WatchResponse with events that are already encoded.
type eventsResponse struct {
	header message.Header
	id     int64
	events []byte
	more   bool // another response follows immediately
}

// message decodes the response, for callers that need the generated type.
func (r *eventsResponse) message() *pb.WatchResponse {
	m := new(pb.WatchResponse)
	if err := proto.Unmarshal(r.Encode(nil), m); err != nil {
		panic(err) // we encoded it ourselves
	}
	return m
}

// More lets package wire coalesce this response's write with the next one.
func (r *eventsResponse) More() bool { return r.more }

func (r *eventsResponse) Size() int { return message.SizeWatch(r.header, r.id, r.events) }

func (r *eventsResponse) Encode(dst []byte) []byte {
	return message.AppendWatch(dst, r.header, r.id, r.events)
}

// Watch serves all watchers of one stream in one loop. A watcher is a cursor whose events are read
// only when they can be sent, so a client that does not read costs only the response in flight.
func (s *watchService) Watch(stream pb.Watch_WatchServer) error {
	s.open.Inc()
	defer s.open.Dec()
	w := newWatchStream(s, stream)
	defer w.close()
	return w.run(stream.Recv)
}

// watchClient is the sending side of a watch stream.
type watchClient interface {
	Context() context.Context
	Send(*pb.WatchResponse) error
}

// watchStream is owned by the goroutine that calls run, except for the fields guarded by mu.
type watchStream struct {
	service  *watchService
	stream   watchClient
	watchers map[int64]*watcher
	nextID   int64
	told     kv.Revision     // the highest revision in any response to a watcher
	held     *eventsResponse // the last response, held until it is known whether another follows

	// mu guards ready and watcher.queued, which the store's apply loop modifies when events arrive.
	// It is held only briefly.
	mu    sync.Mutex
	ready []*watcher
	wake  chan struct{} // holds a token while ready is not empty
}

type watcher struct {
	id       int64
	cursor   *store.Watcher
	first    kv.Revision // the requested start revision, if any; no progress before it
	notify   bool        // the client asked for progress notifications
	fragment bool
	sent     bool // events were sent since the last progress tick
	closed   bool
	queued   bool // in watchStream.ready
}

func newWatchStream(s *watchService, client watchClient) *watchStream {
	return &watchStream{service: s, stream: client, watchers: map[int64]*watcher{}, wake: make(chan struct{}, 1)}
}

func (s *watchStream) run(receiveRequest func() (*pb.WatchRequest, error)) error {
	ctx := s.stream.Context()
	requests := receive(ctx, receiveRequest)
	// Add jitter, so that streams that started together after a restart do not all notify at once.
	interval := s.service.progressInterval
	progress := time.NewTicker(interval + rand.N(interval/10+1))
	defer progress.Stop()
	for {
		var err error
		select {
		case got := <-requests:
			switch {
			case errors.Is(got.err, io.EOF):
				requests = nil // the client has closed its sending side, but still receives
			case got.err != nil:
				return got.err
			default:
				err = s.handle(got.message)
			}
		case <-s.wake:
			err = s.deliver()
		case <-progress.C:
			err = s.notify()
		case <-ctx.Done():
			cause := context.Cause(ctx)
			if errors.Is(cause, context.Canceled) {
				return rpctypes.ErrGRPCWatchCanceled
			}
			return statusOf(cause)
		}
		if err != nil {
			return err
		}
	}
}

func (s *watchStream) close() {
	for _, w := range s.watchers {
		w.cursor.Close()
	}
}

func (s *watchStream) handle(r *pb.WatchRequest) error {
	switch r := r.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		return s.create(r.CreateRequest)
	case *pb.WatchRequest_CancelRequest:
		w := s.watchers[r.CancelRequest.GetWatchId()]
		if w == nil {
			return nil
		}
		s.remove(w)
		return s.send(&pb.WatchResponse{Header: s.header(0), WatchId: w.id, Canceled: true})
	case *pb.WatchRequest_ProgressRequest:
		return s.progress()
	default:
		return nil // a request type of a newer client; etcd ignores it too
	}
}

func (s *watchStream) create(r *pb.WatchCreateRequest) error {
	now := s.service.member.Revision()
	refuse := func(reason string) error {
		return s.send(&pb.WatchResponse{
			Header: s.header(now), WatchId: noWatch, Created: true, Canceled: true, CancelReason: reason,
		})
	}
	req := watchRequest(r)
	id := r.GetWatchId()
	denied := s.service.member.Permit(s.stream.Context(), &auth.Operation{Call: auth.Watch, Span: req.Span})
	switch {
	case req.Start < 0:
		return refuse(rpctypes.ErrCompacted.Error())
	case denied != nil:
		return refuse(statusOf(denied).Error())
	case !req.Single() && !req.Unbounded() && bytes.Compare(req.Key, req.End) >= 0:
		return refuse("mvcc: watcher range is empty")
	case id != 0 && s.watchers[id] != nil:
		return refuse("mvcc: duplicate watch ID provided on the WatchStream")
	case len(s.watchers) >= maxWatchers:
		return refuse("too many watchers on the stream")
	}
	if id == 0 {
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	}
	w := &watcher{id: id, first: req.Start, notify: r.ProgressNotify, fragment: r.Fragment}
	if req.Start == 0 {
		// If the stream breaks, the client resumes from the header's revision, so the watch must
		// start right after it.
		req.Start = now + 1
	}
	created := &pb.WatchResponse{Header: s.header(now), WatchId: id, Created: true}
	cursor, err := s.service.member.Subscribe(req, func() { s.enqueue(w) })
	if errors.Is(err, kv.ErrCompacted) {
		if err := s.send(created); err != nil {
			return err
		}
		return s.sendCompacted(id)
	}
	if errors.Is(err, store.ErrIncomplete) {
		return statusOf(err) // Clients retry a stream that fails.
	}
	if err != nil {
		return refuse(statusOf(err).Error())
	}
	w.cursor = cursor
	s.watchers[id] = w
	if err := s.send(created); err != nil {
		return err
	}
	s.enqueue(w) // deliver the events since Start
	return nil
}

func (s *watchStream) remove(w *watcher) {
	w.closed = true
	w.cursor.Close()
	delete(s.watchers, w.id)
}

// enqueue marks a watcher as ready. The store's apply loop calls it, and it never blocks.
func (s *watchStream) enqueue(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.queued {
		return
	}
	w.queued = true
	s.ready = append(s.ready, w)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// send sends a response, after the held one if there is one.
func (s *watchStream) send(r *pb.WatchResponse) error {
	if err := s.sendHeld(false); err != nil {
		return err
	}
	return s.stream.Send(r)
}

func (s *watchStream) sendHeld(more bool) error {
	r := s.held
	if r == nil {
		return nil
	}
	s.held, r.more = nil, more
	if client, ok := s.stream.(grpc.ServerStream); ok {
		return client.SendMsg(r)
	}
	return s.stream.Send(r.message())
}

// deliver sends one response for each ready watcher. Watchers with more to send are requeued at the
// end, so that one catching up on a long history does not starve the others.
func (s *watchStream) deliver() error {
	s.mu.Lock()
	ready := s.ready
	s.ready = nil
	for _, w := range ready {
		w.queued = false
	}
	s.mu.Unlock()
	for _, w := range ready {
		if w.closed {
			continue
		}
		more, _, err := s.poll(w)
		if err != nil {
			return err
		}
		if more {
			s.enqueue(w)
		}
	}
	return s.sendHeld(false)
}

// poll sends the watcher's next events. It returns whether the watcher advanced and may have more,
// and the revision up to which it has seen everything.
func (s *watchStream) poll(w *watcher) (bool, kv.Revision, error) {
	resp, some, err := w.cursor.Poll()
	if errors.Is(err, kv.ErrCompacted) {
		s.remove(w)
		return false, 0, s.sendCompacted(w.id)
	}
	if err != nil {
		return false, 0, statusOf(err)
	}
	if len(resp.Events) == 0 {
		return some, resp.Revision, nil
	}
	w.sent = true
	return true, resp.Revision, s.sendEvents(w, resp)
}

func (s *watchStream) sendCompacted(id int64) error {
	return s.send(&pb.WatchResponse{
		Header: s.header(0), WatchId: id, Canceled: true,
		CompactRevision: int64(s.service.member.CompactRevision()),
	})
}

// sendEvents sends a large response in fragments, if the watcher allows that. Any other response is
// only held, and the caller must follow with send or sendHeld.
func (s *watchStream) sendEvents(w *watcher, r kv.WatchResponse) error {
	s.told = max(s.told, r.Revision)
	encoded := s.service.encode(r.Events)
	if !w.fragment || len(encoded) < s.service.maxResponse {
		if err := s.sendHeld(true); err != nil {
			return err
		}
		s.held = &eventsResponse{header: fastHeader(s.service.member, r.Revision), id: w.id, events: encoded}
		return nil
	}
	header, left := s.header(r.Revision), events(r.Events)
	for part := range fragments(left, s.service.maxResponse) {
		last := len(part) == len(left)
		err := s.send(&pb.WatchResponse{Header: header, WatchId: w.id, Events: part, Fragment: !last})
		if err != nil {
			return err
		}
		left = left[len(part):]
	}
	return nil
}

// fragments splits a list of events into parts of at most limit bytes, each with at least one
// event.
func fragments(events []*mvccpb.Event, limit int) func(yield func([]*mvccpb.Event) bool) {
	return func(yield func([]*mvccpb.Event) bool) {
		for len(events) > 0 {
			size, n := 0, 0
			for n < len(events) {
				size += proto.Size(events[n])
				if n > 0 && size >= limit {
					break
				}
				n++
			}
			if !yield(events[:n]) {
				return
			}
			events = events[n:]
		}
	}
}

// notify sends progress notifications to the idle watchers that asked for them.
func (s *watchStream) notify() error {
	for _, w := range s.watchers {
		if w.notify && !w.sent {
			some, revision, err := s.poll(w)
			if err != nil {
				return err
			}
			if some {
				s.enqueue(w)
			} else if !w.closed && revision >= w.first {
				s.told = max(s.told, revision)
				if err := s.send(&pb.WatchResponse{Header: s.header(revision), WatchId: w.id}); err != nil {
					return err
				}
			}
		}
		w.sent = false
	}
	return nil
}

// progressRounds bounds the passes that progress makes over all watchers. Writes continue during a
// pass, so watchers that are polled later may get ahead of those polled earlier.
const progressRounds = 3

// progress handles a progress request with one response without events, which applies to all
// watchers of the stream. As in etcd, there is no response while one watcher is behind the others,
// because their progress would go backward. The client asks again.
func (s *watchStream) progress() error {
	for range progressRounds {
		seen, err := s.seenByAll()
		if err != nil || seen == 0 {
			return err
		}
		if seen >= s.told {
			s.told = seen
			return s.send(&pb.WatchResponse{Header: s.header(seen), WatchId: noWatch})
		}
	}
	return nil
}

// seenByAll sends each watcher its next events, and returns the revision up to which all of them
// have then seen everything. It returns 0 if a watcher starts at a future revision.
func (s *watchStream) seenByAll() (lowest kv.Revision, err error) {
	for _, w := range s.watchers {
		some, revision, err := s.poll(w)
		if err != nil {
			return 0, err
		}
		if some {
			s.enqueue(w)
			// If these were the last events, the revision below is still current.
		}
		if w.closed {
			continue
		}
		if revision < w.first {
			return 0, nil
		}
		if lowest == 0 || revision < lowest {
			lowest = revision
		}
	}
	return lowest, nil
}

// header returns the response header, with the store's current revision if revision is 0.
func (s *watchStream) header(revision kv.Revision) *pb.ResponseHeader {
	if revision == 0 {
		revision = s.service.member.Revision()
	}
	return header(s.service.member, revision)
}

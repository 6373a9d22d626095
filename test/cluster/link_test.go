package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// fault is what a link does to one request. The zero value passes it through.
type fault struct {
	delay        time.Duration // before the request reaches the server
	reject       int           // respond with this status code instead of sending the request
	delayReply   time.Duration // after the request took effect
	loseResponse int           // replace the response by this status code
}

// reset stands in for a status code: the connection breaks instead.
const reset = -1

// link is the http.RoundTripper between one master's controllers and the API server. It injects
// faults into requests, and stalls and breaks watches.
type link struct {
	next http.RoundTripper
	// observe, if set before the first request, sees each request that reached the server.
	observe func(r *http.Request, status int)
	// fence, if set before the first request, is raft.admit.
	fence func(*http.Request) (done func(), ok bool)

	mu      sync.Mutex
	decide  func(*http.Request) fault
	stalls  map[string]chan struct{} // by resource; closed when the stall ends
	lag     time.Duration            // of each read from a watch
	watches map[*watchBody]bool
	expired map[string]bool // watches, by watchID, that cannot resume and have to relist
}

func newLink(next http.RoundTripper) *link {
	return &link{next: next, stalls: map[string]chan struct{}{}, watches: map[*watchBody]bool{}, expired: map[string]bool{}}
}

// inject makes decide choose the fault of each request. Calls to decide are serialized. Nil ends
// the faults.
func (l *link) inject(decide func(*http.Request) fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.decide = decide
}

// injectOnce applies f to the next request with this method whose path ends in suffix.
func (l *link) injectOnce(method, suffix string, f fault) {
	l.inject(func(r *http.Request) (chosen fault) {
		if r.Method == method && strings.HasSuffix(r.URL.Path, suffix) {
			chosen, f = f, fault{}
		}
		return chosen
	})
}

// stall holds back the events of all watches of a resource, so that its caches become stale.
func (l *link) stall(resource string) (resume func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ended := make(chan struct{})
	l.stalls[resource] = ended
	return func() { close(ended) }
}

// slowWatches delays each read from every watch by lag. A busy watch falls further and further behind.
func (l *link) slowWatches(lag time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lag = lag
}

// breakWatches ends the watches of a resource and drops their undelivered events. With relist, the
// informers cannot resume either, as after a compaction, and never see those events.
func (l *link) breakWatches(resource string, relist bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for w := range l.watches {
		if w.resource == resource {
			l.expired[w.id] = relist
			w.cancel()
		}
	}
}

func watchID(r *http.Request) string { return r.UserAgent() + r.Header.Get("Accept") + r.URL.Path }

func isWatch(r *http.Request) bool { return r.URL.Query().Get("watch") == "true" }

func (l *link) faultFor(r *http.Request) fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isWatch(r) && l.expired[watchID(r)] {
		delete(l.expired, watchID(r))
		if !r.URL.Query().Has("sendInitialEvents") {
			return fault{reject: http.StatusGone}
		}
	}
	if l.decide == nil {
		return fault{}
	}
	return l.decide(r)
}

func (l *link) deliver(r *http.Request) (*http.Response, error) {
	if l.fence != nil {
		done, ok := l.fence(r)
		defer done()
		if !ok {
			return failure(r, http.StatusInternalServerError)
		}
	}
	response, err := l.next.RoundTrip(r)
	if err == nil && l.observe != nil {
		l.observe(r, response.StatusCode)
	}
	return response, err
}

func (l *link) RoundTrip(r *http.Request) (*http.Response, error) {
	f := l.faultFor(r)
	if !pause(r.Context(), f.delay) {
		return nil, r.Context().Err()
	}
	if f.reject != 0 {
		return failure(r, f.reject)
	}
	response, err := l.deliver(r)
	if err != nil {
		return nil, err
	}
	if !pause(r.Context(), f.delayReply) {
		return nil, errors.Join(r.Context().Err(), response.Body.Close())
	}
	if f.loseResponse != 0 {
		response.Body.Close()
		return failure(r, f.loseResponse)
	}
	if isWatch(r) {
		response.Body = l.newWatchBody(r, response.Body)
	}
	return response, nil
}

// pause waits for d and reports whether ctx is still live.
func pause(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return ctx.Err() == nil
}

func failure(r *http.Request, code int) (*http.Response, error) {
	if code == reset {
		return nil, errors.New("injected: connection lost")
	}
	status := apierrors.NewGenericServerResponse(code, r.Method, schema.GroupResource{}, "", "injected", 0, false).Status()
	status.APIVersion, status.Kind = "v1", "Status"
	body, err := json.Marshal(status)
	header := http.Header{"Content-Type": {"application/json"}}
	if code == http.StatusServiceUnavailable {
		header.Set("Retry-After", "1") // client-go repeats the request by itself
	}
	return &http.Response{StatusCode: code, Header: header, Body: io.NopCloser(bytes.NewReader(body)), Request: r}, err
}

// watchBody is the event stream of one watch.
type watchBody struct {
	io.ReadCloser
	link         *link
	id, resource string
	ctx          context.Context // ends when the stream breaks
	cancel       context.CancelFunc
}

func (l *link) newWatchBody(r *http.Request, body io.ReadCloser) *watchBody {
	w := &watchBody{ReadCloser: body, link: l, id: watchID(r), resource: r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]}
	w.ctx, w.cancel = context.WithCancel(r.Context())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watches[w] = true
	context.AfterFunc(w.ctx, func() {
		body.Close()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watches, w)
	})
	return w
}

func (w *watchBody) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	w.link.mu.Lock()
	stall, lag := w.link.stalls[w.resource], w.link.lag
	w.link.mu.Unlock()
	if stall != nil {
		select {
		case <-stall:
		case <-w.ctx.Done():
		}
	}
	if !pause(w.ctx, lag) {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func (w *watchBody) Close() error {
	w.cancel()
	return nil
}

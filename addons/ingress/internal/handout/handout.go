// Package handout carries excerpts of Secrets and ConfigMaps from the masters to the proxies, which
// may read neither.
//
// The protocol is a long poll. A proxy posts the IDs of the excerpts that it has. As soon as the
// master has another set, or after pollTime, it responds with all its IDs, and the excerpts of those
// that the proxy lacks. A proxy cannot ask for an object, and any master can answer any request.
package handout

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
)

const (
	// Path has the form of a subresource, so that the API server treats the request as long-running,
	// and a wildcard for non-resource URLs does not permit it.
	Path = "/apis/ingress.xebec.io/v1/excerpts/all/proxy"

	pollTime       = 30 * time.Second
	timeout        = pollTime + time.Minute
	maxRequestSize = 4 << 20
)

// Set is all excerpts. It is immutable.
type Set = map[translate.ExcerptID]*translate.Excerpt

type entry struct {
	ID      []byte             `json:"id"`
	Excerpt *translate.Excerpt `json:"excerpt,omitempty"`
}

// Server is a master's side. The zero value has nothing to offer.
type Server struct{ current atomic.Pointer[offer] }

type offer struct {
	set      Set
	replaced chan struct{} // closed when it is no longer current
}

// Offer replaces the set. After nil, requests fail. Only one goroutine may call it.
func (s *Server) Offer(set Set) {
	old, next := s.current.Load(), &offer{set, make(chan struct{})}
	if set == nil {
		next = nil
	} else if old != nil && Same(old.set, set) {
		return
	}
	if s.current.Store(next); old != nil {
		close(old.replaced)
	}
}

// Same reports whether two sets have the same excerpts.
func Same(a, b Set) bool {
	return maps.EqualFunc(a, b, func(_, _ *translate.Excerpt) bool { return true })
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// These fail only for a request without a connection.
	connection, deadline := http.NewResponseController(w), time.Now().Add(timeout)
	_, _ = connection.SetReadDeadline(deadline), connection.SetWriteDeadline(deadline)
	o := s.current.Load()
	var has Set
	if o != nil {
		var complete bool
		if has, complete = o.readIDs(io.LimitReader(r.Body, maxRequestSize)); complete {
			has = o.set // A request that waits holds no memory of its own.
			select {
			case <-o.replaced:
			case <-time.After(pollTime):
			case <-r.Context().Done():
			}
			o = s.current.Load()
		}
	}
	if o == nil || r.Context().Err() != nil { // The token may have been revoked meanwhile.
		http.Error(w, "this master has not loaded the routes", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprint(w, "[")
	encoder, separator := json.NewEncoder(w), ""
	for id, excerpt := range o.set {
		if has[id] != nil {
			excerpt = nil
		}
		if fmt.Fprint(w, separator); encoder.Encode(entry{id[:], excerpt}) != nil {
			return // The proxy has gone.
		}
		separator = ","
	}
	fmt.Fprint(w, "]")
}

// readIDs returns the excerpts that a request names, and whether it names exactly those on offer.
func (o *offer) readIDs(body io.Reader) (has Set, complete bool) {
	has, body = Set{}, bufio.NewReader(body)
	var id translate.ExcerptID
	for n := 0; ; n++ {
		if _, err := io.ReadFull(body, id[:]); err != nil {
			return has, n == len(has) && n == len(o.set)
		} else if e := o.set[id]; e != nil {
			has[id] = e
		}
	}
}

// Next is a proxy's side. It waits a while for a set that differs from old.
func Next(ctx context.Context, api rest.Interface, old Set) (Set, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ids := []byte{}
	for id := range old {
		ids = append(ids, id[:]...)
	}
	text, err := api.Post().AbsPath(Path).SetHeader("Content-Type", "application/octet-stream").Body(ids).Do(ctx).Raw()
	if err != nil {
		return nil, err
	}
	var entries []entry
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, err
	}
	set := Set{}
	for _, e := range entries {
		var id translate.ExcerptID
		if copy(id[:], e.ID); e.Excerpt == nil {
			e.Excerpt = old[id]
		}
		if set[id] = e.Excerpt; e.Excerpt == nil {
			return nil, fmt.Errorf("the response lacks the excerpt %x", id)
		}
	}
	return set, nil
}

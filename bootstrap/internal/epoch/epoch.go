// Package epoch tells apart the stores that have the keys of one cluster. TLS cannot: an empty
// store, a disk that was rolled back, and the masters that a recovery gave up all present valid
// certificates.
//
// A store's epoch is the revision at which an operator's restore or recovery founded it, or 0. Both
// move the revision far ahead, so the store with the highest epoch is the one that the operator chose
// last. Within an epoch, the revision never goes back.
//
// Masters report their [Position] with their health, a [Prober] reads it, and a node's [Guard] judges it.
package epoch

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Position is how far a member has got, and in which store. It is zero for a master with an
// external store, and for one of a release that reports none.
type Position struct {
	Cluster  uint64      `json:"cluster,string"`
	Member   uint64      `json:"member,string"`
	Epoch    kv.Revision `json:"epoch"`
	Revision kv.Revision `json:"revision"`
	Name     string      `json:"name"` // of the master
}

// Replaces reports whether an operator has founded p's store in place of old's. Between two
// recoveries of the same second, the cluster ID decides.
func (p Position) Replaces(old Position) bool {
	return p.Epoch > old.Epoch && p.Cluster != old.Cluster || p.Epoch == old.Epoch && p.Epoch != 0 && p.Cluster > old.Cluster
}

// Next returns the revision at which a store is founded whose clients may have seen the given one,
// and lost writes after it. It follows the clock, at a rate that no cluster's writes reach. With a
// fixed jump, a second restore from the same backup would end below the revisions of the first.
func Next(seen kv.Revision, now time.Time) kv.Revision {
	const perSecond, step = 100_000, 1_000_000_000
	next := kv.Revision(now.Unix()) * perSecond
	if next <= seen+perSecond {
		// The clock is behind, or --bump-revision has passed it. With whole steps the result still
		// grows with the time, except once in three hours.
		next += ((seen-next)/step + 2) * step
	}
	return next
}

// The responses at these paths have a Position in the header. That of Live is the member's own and
// may lag. If Ready succeeds, it includes all that the store had committed before the request.
const (
	Live   = "/livez"
	Ready  = "/readyz"
	header = "Xebec-Position"
)

// Serve adds the position to the health responses of next.
func Serve(next http.Handler, position func() Position) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == Live || r.URL.Path == Ready {
			w = &stampedWriter{ResponseWriter: w, position: position}
		}
		next.ServeHTTP(w, r)
	})
}

// stampedWriter reads the position after the health check has caught up with the leader.
type stampedWriter struct {
	http.ResponseWriter
	position func() Position
	sent     bool
}

func (w *stampedWriter) WriteHeader(status int) {
	text, _ := json.Marshal(w.position()) // Its types cannot fail.
	w.Header().Set(header, string(text))
	w.sent = true
	w.ResponseWriter.WriteHeader(status)
}

func (w *stampedWriter) Write(p []byte) (int, error) {
	if !w.sent {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}

func (w *stampedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Prober requests Live or Ready from a master (host:port). It needs no credentials.
type Prober func(ctx context.Context, master, path string) (Position, error)

// NewProber returns a prober that trusts the given CAs.
func NewProber(cas *pki.Bundle) Prober {
	client := &http.Client{Timeout: 5 * time.Second, Transport: cas.Transport(nil, func(config *tls.Config) *http.Transport {
		config.ServerName = identity.APIServerName
		// With more idle connections, a network that drops them would fail several checks in a row.
		return &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute}
	})}
	return func(ctx context.Context, master, path string) (p Position, _ error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+master+path, nil)
		if err != nil {
			return p, err
		}
		response, err := client.Do(request)
		if err != nil {
			return p, err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(io.LimitReader(response.Body, 1024))
		if err == nil && response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(body)))
		}
		if text := response.Header.Get(header); err == nil && text != "" {
			err = json.Unmarshal([]byte(text), &p)
		}
		return p, err
	}
}

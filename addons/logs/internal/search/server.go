// Package search serves the API of package logsapi.
//
// A master works out what the user may read, asks the pod of every node, and merges their responses by
// time. A node that fails does not fail the search: the response names it.
package search

import (
	"errors"
	"fmt"
	"net/http"
	"sync"

	"golang.org/x/sync/semaphore"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/logs/internal/filter"
	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/component"
)

// Bounds on the open requests of one server.
const (
	maxPerUser      = 16
	maxUserRequests = 64
	maxNodeRequests = 128
	maxQueryBytes   = 16 << 10 // Each call of a node has a copy.
)

// Config describes the server of a master or a pod.
type Config struct {
	Extension *extension.Server
	Metadata  metadata.Interface
	Store     *store.Store // nil in a master
	Port      int          // of the pods; 0: their port with the name https
}

type server struct {
	Config
	long      *semaphore.Weighted // of longMessageBudget
	directory directory
	users     limiter
	nodes     limiter
}

// Handler returns the handler for the extension server.
func Handler(c Config) http.Handler {
	s := &server{
		Config: c,
		long:   semaphore.NewWeighted(longMessageBudget),
		users:  limiter{total: maxUserRequests, each: maxPerUser},
		nodes:  limiter{total: maxNodeRequests, each: maxNodeRequests},
	}
	mux := http.NewServeMux()
	mux.Handle("GET /apis/"+logsapi.GroupVersion, extension.Discovery(logsapi.GroupVersion,
		metav1.APIResource{Name: "sources", Kind: "Source", Verbs: []string{}},
		metav1.APIResource{Name: "sources/log", Kind: "Source", Verbs: []string{"get"}}))
	mux.Handle("GET /apis/"+logsapi.GroupVersion+"/sources/{source}/log", handle(s.serveUser))
	if c.Store != nil {
		mux.Handle("POST "+nodePath, handle(s.serveNode))
	}
	mux.Handle("POST "+c.Extension.CertificatePath(), handle(c.Extension.IssueCertificate))
	return mux
}

// handle adapts a handler that returns an error only before it has begun its response.
func handle(f func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := f(w, r); err != nil {
			extension.WriteError(w, err)
		}
	}
}

func (s *server) serveUser(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	user := extension.UserFrom(ctx)
	release, err := s.users.acquire(user.Username)
	if err != nil {
		return err
	}
	defer release()
	if len(r.URL.RawQuery) > maxQueryBytes {
		return apierrors.NewBadRequest(fmt.Sprintf("the search has more than %d KiB of parameters: use fewer or shorter ones", maxQueryBytes>>10))
	}
	values := r.URL.Query()
	follow := values.Get("follow") == "true"
	values.Del("follow")
	q, err := logsapi.ParseQuery(logsapi.Source(r.PathValue("source")), values)
	if err == nil && follow && !q.Until.IsZero() {
		err = errors.New("following a log has no end: leave out until")
	}
	if err == nil {
		_, err = filter.Compile(q, filter.Scope{})
	}
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	scope, err := s.scope(ctx, user, q)
	if err != nil {
		return err
	}
	peers, err := s.peersFor(ctx, q)
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}

	// From here on, an error means that the client has gone.
	out := newStream(w)
	_ = http.NewResponseController(w).Flush() // The client waits only briefly for the header.
	request := nodeRequest{Source: q.Source, Query: q.Values().Encode(), Scope: scope}
	f := newFollower(s, q, request)
	if s.merge(ctx, out, q, request, peers, f.ended) == nil && follow {
		group, ctx := component.WithContext(ctx)
		group.Go(func() error { return s.awaitLoss(ctx, user, q, scope) })
		group.Go(func() error { return f.run(ctx, out) })
		_ = group.Wait()
	}
	return nil
}

// limiter bounds concurrent requests, in all and for each key.
type limiter struct {
	total, each int

	mu   sync.Mutex // guards the rest
	all  int
	open map[string]int
}

func (l *limiter) acquire(key string) (release func(), _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all >= l.total || l.open[key] >= l.each {
		return nil, apierrors.NewTooManyRequests("too many log searches are open: end one, or try again later", 1)
	}
	if l.open == nil {
		l.open = map[string]int{}
	}
	l.all++
	l.open[key]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.all--
		if l.open[key]--; l.open[key] == 0 {
			delete(l.open, key)
		}
	}, nil
}

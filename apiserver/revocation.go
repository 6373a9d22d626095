package apiserver

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/park"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// revocationInterval is how often the server looks for revocations.
const revocationInterval = time.Second

// streams holds the long-running requests, such as watches and exec sessions, whose credentials can
// be revoked. Each costs a context and a map entry, and nothing per event.
type streams struct {
	mu   sync.Mutex // guards open
	open map[*stream]struct{}
}

type stream struct {
	revoked func(context.Context) bool
	cancel  context.CancelFunc
	ofAddon bool
}

// track is the filter that registers streams.
func (s *streams) track(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, added := s.add(r)
		if added != nil {
			defer park.AtEnd(r, func() { s.remove(added) })
		}
		next.ServeHTTP(w, r)
	})
}

func (s *streams) add(r *http.Request) (*http.Request, *stream) {
	user, path := authn.UserFrom(r.Context()), rest.PathOf(r)
	if user.Revoked == nil || path == nil || !path.Streams(r) {
		return r, nil
	}
	ctx, cancel := context.WithCancel(r.Context())
	added := &stream{user.Revoked, cancel, strings.HasPrefix(user.Name, "system:serviceaccount:kube-system:xebec-")}
	s.mu.Lock()
	s.open[added] = struct{}{}
	s.mu.Unlock()
	if user.Revoked(ctx) { // A sweep since the authentication has missed this request.
		cancel()
	}
	return r.WithContext(ctx), added
}

func (s *streams) remove(ended *stream) {
	ended.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, ended)
}

// sweep ends the streams whose credentials are revoked, and optionally all of the add-ons.
func (s *streams) sweep(ctx context.Context, addons bool) {
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.open))
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, revocationInterval) // After that the cache alone decides.
	defer cancel()
	for _, stream := range open {
		if addons && stream.ofAddon || stream.revoked(ctx) {
			stream.cancel()
		}
	}
}

func (s *Server) reauthorize(r *http.Request) error {
	if revoked := authn.UserFrom(r.Context()).Revoked; revoked != nil && revoked(r.Context()) {
		return apierrors.NewUnauthorized("the credential has been revoked")
	}
	return s.allow(r.Context(), attributes(r))
}

// endRevokedStreams sweeps after a service account was deleted, or a host record or a revocation
// was written. When an add-on's role changes, its streams must be authorized again, or a node could
// keep a watch that an upgrade has forbidden.
func (s *Server) endRevokedStreams(ctx context.Context) {
	deletion := func(_ *cache.Kind, e cache.Event) bool { return e.Type == cache.Deleted }
	record := func(kind *cache.Kind, e cache.Event) bool {
		return identity.IsRecord(strings.TrimPrefix(e.Object.Key, kind.Prefix+metav1.NamespaceSystem+"/"))
	}
	role := func(kind *cache.Kind, e cache.Event) bool {
		return e.Type == cache.Modified && strings.HasPrefix(e.Object.Key, kind.Prefix+"xebec:")
	}
	for seen := kv.Revision(0); wait.For(ctx, revocationInterval); {
		reached := s.cache.Revision()
		addons := s.happened(rbacv1.Resource("clusterroles"), seen, role)
		if addons || s.happened(corev1.Resource("serviceaccounts"), seen, deletion) || s.happened(corev1.Resource("secrets"), seen, record) {
			s.streams.sweep(ctx, addons)
		}
		seen = reached
	}
}

// happened reports whether a resource has had a matching event after a revision. It is also
// true if the cache no longer has all events.
func (s *Server) happened(resource schema.GroupResource, after kv.Revision, matches func(*cache.Kind, cache.Event) bool) bool {
	kind := s.cache.Kind(s.table.View().Named(resource))
	if kind == nil {
		return false
	}
	watcher, err := kind.Watch(cache.Scope{}, after)
	if err != nil {
		return true
	}
	defer watcher.Close()
	for {
		events, _, more, err := watcher.Poll(nil)
		if err != nil || slices.ContainsFunc(events, func(e cache.Event) bool { return matches(kind, e) }) {
			return true
		}
		if more != nil {
			return false
		}
	}
}

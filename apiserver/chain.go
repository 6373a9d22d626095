package apiserver

import (
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/discovery"
	"github.com/xebec-io/xebec/apiserver/internal/history"
	"github.com/xebec-io/xebec/apiserver/internal/latency"
	"github.com/xebec-io/xebec/apiserver/openapi"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// filter wraps the rest of the handler chain.
type filter func(next http.Handler) http.Handler

// chain builds the filter chain that every request passes, from top to bottom.
func (s *Server) chain(api *rest.API) (http.Handler, error) {
	routes, err := s.routes(api)
	if err != nil {
		return nil, err
	}
	steps := []filter{
		growStack,
		prepareContext,
		newMetrics(s.config.Metrics, s.table, s.aggregator.Forwards).observe,
		s.recoverPanics,
		s.withTimeout,
		s.authenticate,
		s.audit,
		s.streams.track,
		rest.UnwindWatches, // the filters above record the end of a watch, with park.AtEnd
		s.impersonate,
		s.flowControl.Limit,
		s.authorize,
	}
	handler := routes
	for i := len(steps) - 1; i >= 0; i-- {
		handler = steps[i](handler)
	}
	return handler, nil
}

// prepareContext parses the request's path once for all filters, and starts its latency tracker.
func prepareContext(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(latency.WithTracker(rest.WithPath(r.Context(), r.URL.Path))))
	})
}

// routes dispatches a request by its path.
func (s *Server) routes(api *rest.API) (http.Handler, error) {
	documents, err := discovery.Handler(s.table)
	if err != nil {
		return nil, fmt.Errorf("build the discovery documents: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("/openapi/", openapi.Handler(s.table))
	mux.Handle("/", s.aggregator.Before(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rest.PathOf(r) != nil {
			api.ServeHTTP(w, r)
			return
		}
		documents.ServeHTTP(w, r)
	})))
	s.addHealth(mux)
	if !s.changes.Off() {
		history.AddRoutes(mux, history.Config{Log: s.changes, Resources: s.config.Resources, Table: s.table, Authorize: s.allow})
	}
	for pattern, handler := range s.config.Routes {
		mux.Handle(pattern, handler)
	}
	if s.config.Tokens != nil {
		s.addIssuer(mux)
	}
	if s.config.Profiling {
		addProfiles(mux)
	}
	return mux, nil
}

// recoverPanics turns a handler's panic into an error response and logs its stack.
func (s *Server) recoverPanics(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p) // the response was aborted, and the client must see that
			}
			s.config.Logger.Error("API handler panicked", "method", r.Method, "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
			if a, ok := w.(*statusWriter); ok && a.code != 0 {
				panic(http.ErrAbortHandler) // a partial response must not look complete
			}
			rest.WriteError(w, r, apierrors.NewInternalError(errors.New("this request caused apiserver to panic. Look in the logs for details")))
		}()
		next.ServeHTTP(w, r)
	})
}

// authenticate identifies the user, and rejects invalid credentials.
func (s *Server) authenticate(next http.Handler) http.Handler {
	reject := s.auditAuthnFailure(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest.WriteError(w, r, apierrors.NewUnauthorized("Unauthorized"))
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var user *authn.User
		err := authn.MoveWebSocketToken(r)
		if err == nil {
			user, err = s.config.Authenticate(r)
		}
		if own := authn.UserFrom(r.Context()); own == nil && user != nil && user.In(identity.InProcess) {
			err = fmt.Errorf("%w: the group %s is not valid over the network", authn.ErrInvalid, identity.InProcess)
		}
		if err != nil {
			s.config.Logger.Info("API authentication failed", "remote", r.RemoteAddr, "err", err)
			reject.ServeHTTP(w, r)
			return
		}
		if user == nil {
			user = authn.Anonymous
		}
		next.ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), user)))
	})
}

// impersonate switches to the user in the Impersonate-* headers, if the caller is permitted to.
func (s *Server) impersonate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		as, needs, err := authz.Impersonation(r.Header)
		if err != nil {
			rest.WriteError(w, r, apierrors.NewBadRequest(err.Error()))
			return
		}
		if as == nil {
			next.ServeHTTP(w, r)
			return
		}
		user := authn.UserFrom(r.Context())
		for _, a := range needs {
			a.User = user
			if err := s.allow(r.Context(), a); err != nil {
				rest.WriteError(w, r, err)
				return
			}
		}
		as.Impersonated, as.Revoked = true, user.Revoked
		audit.From(r.Context()).Impersonated(as)
		authz.StripImpersonationHeaders(r.Header)
		next.ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), as)))
	})
}

// authorize rejects a request that its user has no permission for.
func (s *Server) authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a := attributes(r)
		err := s.allow(r.Context(), a)
		if err == nil && entersContainer(&a, r) {
			err = s.mayCreate(r)
		}
		auditDecision(r, err)
		if err != nil {
			s.limitTime(w) // A watch has a seat, but no deadline yet.
			rest.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// entersContainer reports whether a request is an exec, attach or port-forward that uses GET only
// because of the WebSocket handshake. Read permission is not enough for it. A kubelet trusts the
// API server, so every upgraded connection through nodes/proxy counts too.
func entersContainer(a *authz.Attributes, r *http.Request) bool {
	if a.Group == "" && a.Resource == "nodes" && a.Subresource == "proxy" {
		return len(r.Header["Upgrade"]) > 0
	}
	return a.Verb == "get" && a.Group == "" && a.Resource == "pods" &&
		(a.Subresource == "exec" || a.Subresource == "attach" || a.Subresource == "portforward")
}

// mayCreate authorizes the verb create for a request with another verb that creates something.
func (s *Server) mayCreate(r *http.Request) error {
	a := attributes(r)
	a.Verb = "create"
	return s.allow(r.Context(), a)
}

// attributes returns the authorization attributes of a request.
func attributes(r *http.Request) authz.Attributes {
	user := authn.UserFrom(r.Context())
	path := rest.PathOf(r)
	if path == nil {
		return authz.Attributes{User: user, Verb: strings.ToLower(r.Method), Path: r.URL.Path}
	}
	a := authz.Attributes{
		User: user, Verb: path.Verb(r), Group: path.Group, Resource: path.Resource, Subresource: path.Subresource, Namespace: path.Namespace, Name: path.Name,
	}
	if a.Verb == "list" || a.Verb == "watch" || a.Verb == "deletecollection" {
		query := r.URL.Query()
		a.FieldSelector, a.LabelSelector = exactFieldMatches(query.Get("fieldSelector")), query.Get("labelSelector")
	}
	if a.Name == "" && (a.Verb == "list" || a.Verb == "watch") {
		a.Name = a.FieldSelector["metadata.name"] // lets a rule with resourceNames allow a watch
	}
	if a.Group == "" && a.Resource == "namespaces" {
		a.Namespace = a.Name // a Role can grant access to its own namespace
	}
	return a
}

// exactFieldMatches returns the exact matches in a request's field selector. Use it only for
// collection requests: elsewhere a selector has no effect and must not widen the user's
// permissions.
func exactFieldMatches(text string) map[string]string {
	selector, err := fields.ParseSelector(text)
	if err != nil {
		return nil
	}
	exactly := map[string]string{}
	for _, requirement := range selector.Requirements() {
		if value, exact := selector.RequiresExactMatch(requirement.Field); exact {
			exactly[requirement.Field] = value
		}
	}
	return exactly
}

func forbidden(a authz.Attributes, reason string) error {
	text := fmt.Sprintf("User %q cannot %s path %q", a.User.Name, a.Verb, a.Path)
	if a.Path == "" {
		resource, where := a.Resource, "at the cluster scope"
		if a.Subresource != "" {
			resource += "/" + a.Subresource
		}
		if a.Namespace != "" {
			where = fmt.Sprintf("in the namespace %q", a.Namespace)
		}
		text = fmt.Sprintf("User %q cannot %s resource %q in API group %q %s", a.User.Name, a.Verb, resource, a.Group, where)
	}
	if reason != "" {
		text += ": " + reason
	}
	return apierrors.NewForbidden(schema.GroupResource{Group: a.Group, Resource: a.Resource}, a.Name, errors.New(text))
}

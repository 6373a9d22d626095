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
	"github.com/xebec-io/xebec/apiserver/openapi"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/identity"
)

// step wraps what comes after it.
type step func(next http.Handler) http.Handler

// chain is the way of every request, from top to bottom.
func (s *Server) chain(api *rest.API) (http.Handler, error) {
	routes, err := s.routes(api)
	if err != nil {
		return nil, err
	}
	steps := []step{
		growStack,
		newMetrics(s.config.Metrics, s.table, s.aggregator.Forwards).observe,
		s.surviveFaults,
		s.cutSlow,
		s.authenticate,
		s.audit,
		s.impersonate,
		s.gate.Limit,
		s.authorize,
	}
	handler := routes
	for i := len(steps) - 1; i >= 0; i-- {
		handler = steps[i](handler)
	}
	return handler, nil
}

// routes are the first names of the paths that are served.
func (s *Server) routes(api *rest.API) (http.Handler, error) {
	documents, err := discovery.Handler(s.table)
	if err != nil {
		return nil, fmt.Errorf("describe the resources: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("/openapi/", openapi.Handler(s.table))
	mux.Handle("/", s.aggregator.Before(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := rest.ParsePath(r.URL.Path); ok {
			api.ServeHTTP(w, r)
			return
		}
		documents.ServeHTTP(w, r)
	})))
	s.addHealth(mux)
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

// surviveFaults turns a panic in a handler into an answer, and an entry of the log that says where it happened.
func (s *Server) surviveFaults(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p) // the answer was cut off, and the client must see that
			}
			s.config.Logger.Error("a request made the handler panic", "method", r.Method, "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
			if a, ok := w.(*answer); ok && a.code != 0 {
				panic(http.ErrAbortHandler) // half an answer must not look like a whole one
			}
			rest.WriteError(w, r, apierrors.NewInternalError(errors.New("this request caused apiserver to panic. Look in the logs for details")))
		}()
		next.ServeHTTP(w, r)
	})
}

// authenticate finds out who asks. Credentials that are not valid end the request.
func (s *Server) authenticate(next http.Handler) http.Handler {
	refuse := s.auditRefusal(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest.WriteError(w, r, apierrors.NewUnauthorized("Unauthorized"))
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var user *authn.User
		err := authn.MoveWebSocketToken(r)
		if err == nil {
			user, err = s.config.Authenticate(r)
		}
		if own, _ := authn.InProcess(r); own == nil && user != nil && user.In(identity.InProcess) {
			err = fmt.Errorf("%w: the group %s is not valid over the network", authn.ErrInvalid, identity.InProcess)
		}
		if err != nil {
			s.config.Logger.Info("credentials refused", "remote", r.RemoteAddr, "err", err)
			refuse.ServeHTTP(w, r)
			return
		}
		if user == nil {
			user = authn.Anonymous
		}
		next.ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), user)))
	})
}

// impersonate lets a user act as somebody else, if he may.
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
		user, _ := authn.InProcess(r)
		for _, a := range needs {
			a.User = user
			if err := s.allow(r.Context(), a); err != nil {
				rest.WriteError(w, r, err)
				return
			}
		}
		audit.From(r.Context()).Impersonated(as)
		authz.Forget(r.Header)
		next.ServeHTTP(w, r.WithContext(authn.WithUser(r.Context(), as)))
	})
}

// authorize lets a request go on if its user may do what it asks for.
func (s *Server) authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a := attributes(r)
		err := s.allow(r.Context(), a)
		if err == nil && entersContainer(&a) {
			err = s.mayCreate(r)
		}
		auditDecision(r, err)
		if err != nil {
			rest.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// entersContainer reports whether a request is a GET only because a WebSocket begins with one. The right to read is not enough for it.
func entersContainer(a *authz.Attributes) bool {
	return a.Verb == "get" && a.Group == "" && a.Resource == "pods" &&
		(a.Subresource == "exec" || a.Subresource == "attach" || a.Subresource == "portforward")
}

// mayCreate is asked when a request with another verb turns out to create something.
func (s *Server) mayCreate(r *http.Request) error {
	a := attributes(r)
	a.Verb = "create"
	return s.allow(r.Context(), a)
}

// attributes are what authorization looks at.
func attributes(r *http.Request) authz.Attributes {
	user, _ := authn.InProcess(r)
	path, ok := rest.ParsePath(r.URL.Path)
	if !ok {
		return authz.Attributes{User: user, Verb: strings.ToLower(r.Method), Path: r.URL.Path}
	}
	a := authz.Attributes{
		User: user, Verb: path.Verb(r), Group: path.Group, Resource: path.Resource, Subresource: path.Subresource, Namespace: path.Namespace, Name: path.Name,
	}
	if a.Verb == "list" || a.Verb == "watch" || a.Verb == "deletecollection" {
		a.FieldSelector = selected(r)
	}
	if a.Name == "" && (a.Verb == "list" || a.Verb == "watch") {
		a.Name = a.FieldSelector["metadata.name"] // so that a rule for single objects lets them be watched
	}
	if a.Group == "" && a.Resource == "namespaces" {
		a.Namespace = a.Name // who may read namespaces in a namespace may read that one
	}
	return a
}

// selected returns the fields that a request is narrowed to. Only requests for many objects are: elsewhere a selector changes nothing, and must not widen what is allowed.
func selected(r *http.Request) map[string]string {
	selector, err := fields.ParseSelector(r.URL.Query().Get("fieldSelector"))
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

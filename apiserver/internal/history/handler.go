package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

const (
	requestTimeout = 30 * time.Second
	maxMissing     = 20
)

// Config is what the API needs.
type Config struct {
	Log       *changelog.Log
	Resources []*registry.Resource // the built-in ones
	Table     *registry.Table
	Authorize func(context.Context, authz.Attributes) error
}

type api struct {
	Config
	builtIn map[string]*registry.Resource // by key prefix, in the stored version
	slots   *slots
}

// AddRoutes adds the API's paths to mux.
func AddRoutes(mux *http.ServeMux, c Config) {
	a := &api{Config: c, builtIn: map[string]*registry.Resource{}, slots: newSlots()}
	for _, r := range c.Resources {
		if r.Prefix != "" && (r.StoreAs == nil || a.builtIn[r.Prefix] == nil) {
			a.builtIn[r.Prefix] = r
		}
	}
	mux.Handle("GET "+historyapi.ChangesPath, handler(a, reading, (*request).changes))
	mux.Handle("GET "+historyapi.StatesPath, handler(a, reading, (*request).states))
	mux.Handle("DELETE "+historyapi.StatesPath, handler(a, deleting, (*request).purge))
}

// request is the state of one request.
type request struct {
	*api
	historyapi.Query
	access
	ctx      context.Context
	prefix   string // of Query.Resource
	view     *changelog.View
	coverage historyapi.Coverage

	wholeObjects bool // decode managedFields too
}

func handler[T any](a *api, v verbs, answer func(*request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, in *http.Request) {
		ctx, cancel := context.WithTimeout(in.Context(), requestTimeout)
		defer cancel()
		r := &request{api: a, ctx: ctx, access: access{user: authn.UserFrom(ctx), verbs: v}}
		if err := r.serve(w, in.URL.Query(), func() (any, error) { return answer(r) }); err != nil {
			rest.WriteError(w, in, err)
		}
	}
}

func (r *request) serve(w http.ResponseWriter, parameters url.Values, answer func() (any, error)) (err error) {
	if r.Query, err = historyapi.ParseQuery(parameters); err == nil {
		err = r.resolve()
	}
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	if err := r.authorize(); err != nil {
		return err
	}
	return r.slots.run(r.ctx, r.user, func() error {
		if r.view, err = r.Log.View(r.ctx); err != nil {
			return err
		}
		r.coverage.Revision, r.coverage.Begins = int64(r.view.Revision), r.view.Begins
		response, err := answer()
		if err := errors.Join(err, r.failure); err != nil {
			return err
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(response) // It fails only if the client has left.
		return nil
	})
}

// AuditAs gives a request the attributes of the resource that it reads or purges, so that an audit
// policy's rules for Secrets apply. It leaves other requests as they are.
func AuditAs(a *authz.Attributes, in *http.Request) {
	if a.Path != historyapi.ChangesPath && a.Path != historyapi.StatesPath {
		return
	}
	q, err := historyapi.ParseQuery(in.URL.Query())
	if q.Secrets && q.Resource.Empty() {
		q.Resource.Resource = "secrets"
	}
	if err != nil || q.Resource.Empty() {
		return
	}
	v := reading
	if in.Method == http.MethodDelete {
		v = deleting
	}
	a.Path, a.Verb, a.Group, a.Resource, a.Namespace, a.Name = "", v.on(q.Name), q.Resource.Group, q.Resource.Resource, q.Namespace, q.Name
}

// resolve finds the key prefix of the query's resource, whose definition may have been deleted.
func (r *request) resolve() error {
	if r.Resource.Empty() {
		return nil
	}
	served := r.Table.View().Named(r.Resource)
	if served == nil && strings.Contains(r.Resource.Group, ".") {
		r.prefix = r.Resource.Group + "/" + r.Resource.Resource
		return nil
	}
	if served == nil || served.Prefix == "" || slices.Contains(unrecorded, served.Prefix) {
		return fmt.Errorf("%.100q have no history", r.Resource)
	}
	if r.prefix = served.Prefix; !served.Namespaced {
		if r.verbs == deleting && r.Name == "" && r.Namespace != "" {
			return fmt.Errorf("%s are in no namespace: name one of them, or leave out the namespace to purge all", r.Resource)
		}
		r.Namespace = streamOf(r.prefix, "", r.Name).Namespace
	} else if r.Name != "" && r.Namespace == "" {
		return fmt.Errorf("one of the %s needs a namespace", r.Resource)
	}
	return nil
}

// filter selects what the query asks for, in the streams that the user may see.
func (r *request) filter() *changelog.Filter {
	f := &changelog.Filter{Namespace: r.Namespace, Since: r.Since, From: kv.Revision(r.Before), Streams: func(s changelog.Stream) bool {
		return (r.prefix == "" || s.Prefix == r.prefix) && r.floor(s) != hidden
	}}
	if r.Name != "" {
		f.Names = map[string]bool{r.Name: true}
	}
	return f
}

// scan visits the entries of a filter that the user may see.
func (r *request) scan(f *changelog.Filter, visit func(changelog.Entry) error) error {
	return r.view.Scan(r.ctx, f, func(e changelog.Entry) error {
		if e.Revision < r.floor(e.Stream) {
			return nil
		}
		if e.Verb == changelog.Gap {
			r.noteGap(e)
		}
		return visit(e)
	})
}

// noteGap describes the first gap of an object or a stream that a scan meets, which is its latest.
func (r *request) noteGap(e changelog.Entry) {
	o := r.objectOf(e)
	what := o.String()
	if e.Name == "" {
		what = o.GroupResource().String()
	}
	if o.Namespace != "" {
		what += " in namespace " + o.Namespace
	}
	what = "changes of " + what + " until "
	if len(r.coverage.Missing) < maxMissing && !slices.ContainsFunc(r.coverage.Missing, func(m string) bool { return strings.HasPrefix(m, what) }) {
		r.coverage.Missing = append(r.coverage.Missing, what+e.Time.UTC().Format(time.RFC3339))
	}
}

func (a *api) resourceOf(prefix string) schema.GroupResource {
	if r := a.builtIn[prefix]; r != nil {
		return schema.GroupResource{Group: r.Group, Resource: r.Name}
	}
	group, plural, _ := strings.Cut(prefix, "/")
	return schema.GroupResource{Group: group, Resource: plural}
}

func (r *request) purge() (historyapi.Purged, error) {
	if r.prefix == "" || !r.Since.IsZero() || r.Before != 0 {
		return historyapi.Purged{}, apierrors.NewBadRequest("a purge needs a resource, and takes no time or revision")
	}
	r.Earlier = true
	f := r.filter()
	if r.Namespace != "" {
		f.From = r.floor(changelog.Stream{Namespace: r.Namespace, Prefix: r.prefix})
	}
	n, err := r.Log.Purge(r.ctx, f)
	return historyapi.Purged{States: n}, err
}

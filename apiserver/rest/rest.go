// Package rest implements the HTTP handlers for API objects, with Kubernetes' verbs, options, media
// types and errors.
//
// Each request becomes a call, which is dispatched through one of two tables: verbs, for the
// operations common to all resources, and actions, for subresources with behaviour of their own.
// Reads are served from package cache and writes go through package write. Package apiserver
// authorizes a request before it gets here.
package rest

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/net"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/token"
)

// Config is what an API needs.
type Config struct {
	Table   *registry.Table
	Cache   *cache.Cache
	Writer  *write.Writer
	Ledger  *ownership.Ledger
	Tokens  *token.Issuer     // for serviceaccounts/token; nil: not served
	Kubelet http.RoundTripper // reaches kubelets, for what happens in containers
	// Backends reaches pods and services, and Endpoint finds the address of a pod of a service: its port is a number or a name.
	Backends  http.RoundTripper
	Endpoint  func(ctx context.Context, namespace, service, port string) (string, error)
	MayCreate func(*http.Request) error // authorizes an update that creates
	Policy    authz.Cluster             // what reviews, and writes of roles, are decided by
	// Authenticate tells whose a token is, for token reviews.
	Authenticate authn.Authenticator
	// Refresh brings the table to what the store has now. It is asked for before a name of a kind that users may have defined is called unknown: another master may know it already.
	Refresh func(context.Context) error
	Serving context.Context // watches end with it

	ExtendTokens   bool          // those that every pod gets count for a year
	RequestTimeout time.Duration // of a request for many objects
}

// API serves the resources of its table.
type API struct{ Config }

// New returns an API.
func New(c Config) *API {
	limitCopies()
	return &API{c}
}

// row returns the resource that a path names, or nil.
func (a *API) row(r *http.Request, p *Path) *registry.Resource {
	name := schema.GroupVersionResource{Group: p.Group, Version: p.Version, Resource: p.Resource}
	row := a.Table.View().Resource(name)
	if row != nil || !strings.Contains(p.Group, ".") || a.Refresh(r.Context()) != nil {
		return row
	}
	return a.Table.View().Resource(name)
}

// core returns a resource of the core group.
func (a *API) core(name string) *registry.Resource {
	return a.Table.View().Resource(schema.GroupVersionResource{Version: "v1", Resource: name})
}

// handler answers one call. An error becomes a Status, unless the answer has begun.
type handler func(*call) error

// verbs are what a resource offers by itself and on its subresources that are parts of the object.
var verbs = map[string]handler{
	"get":              (*call).get,
	"list":             (*call).list,
	"watch":            orWebSocket((*call).watch),
	"create":           (*call).create,
	"update":           (*call).update,
	"patch":            (*call).patch,
	"delete":           (*call).delete,
	"deletecollection": (*call).deleteCollection,
}

// actions are the resources and subresources that do something, by resource, group, subresource and verb; * is every method.
var actions = map[string]handler{
	"pods/binding create":          (*call).bind,
	"bindings create":              (*call).bind,
	"pods/eviction create":         (*call).evict,
	"pods/log get":                 orWebSocket((*call).log),
	"pods/exec get":                (*call).exec,
	"pods/exec create":             (*call).exec,
	"pods/attach get":              (*call).exec,
	"pods/attach create":           (*call).exec,
	"pods/portforward get":         (*call).portForward,
	"pods/portforward create":      (*call).portForward,
	"serviceaccounts/token create": (*call).token,
	"componentstatuses get":        (*call).components,
	"componentstatuses list":       (*call).components,

	"nodes/proxy *":    (*call).proxy,
	"pods/proxy *":     (*call).proxy,
	"services/proxy *": (*call).proxy,

	"tokenreviews.authentication.k8s.io create":             (*call).review,
	"selfsubjectreviews.authentication.k8s.io create":       (*call).review,
	"subjectaccessreviews.authorization.k8s.io create":      (*call).review,
	"localsubjectaccessreviews.authorization.k8s.io create": (*call).review,
	"selfsubjectaccessreviews.authorization.k8s.io create":  (*call).review,
	"selfsubjectrulesreviews.authorization.k8s.io create":   (*call).review,
}

// call is one request being answered.
type call struct {
	Path
	api   *API
	w     http.ResponseWriter
	r     *http.Request
	query url.Values // of r; read only
	verb  string
	row   *registry.Resource
	media media

	warning sync.Mutex // guards warns and the answer's header: webhooks are asked at the same time
	warns   map[string]bool
	warned  int // bytes of them
}

// maxRequest bounds the time of a request for a single object.
const maxRequest = 34 * time.Second

// ServeHTTP answers a request for a resource.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := PathOf(r)
	if path == nil {
		http.NotFound(w, r)
		return
	}
	row := a.row(r, path)
	if row == nil || !row.Namespaced && path.Namespace != "" || row.Namespaced && path.Namespace == "" && path.Name != "" {
		if path.Group == "" || a.serves(path.Group, path.Version) {
			WriteError(w, r, noRoute(http.StatusNotFound))
		} else {
			http.NotFound(w, r)
		}
		return
	}
	c := &call{Path: *path, api: a, w: w, r: r, query: r.URL.Query(), verb: path.Verb(r), row: row, warns: map[string]bool{}}
	if err := c.serve(); err != nil {
		WriteError(w, r, err)
	}
}

func (c *call) serve() (err error) {
	h := c.handler(c.verb)
	if h == nil {
		return c.refuseVerb()
	}
	if c.Subresource == "proxy" { // the other side knows what it can answer
		return h(c)
	}
	if c.media, err = negotiate(c.r.Header.Get("Accept"), c.verb == "watch", c.row.Unmarshal != nil && c.Subresource != "scale"); err != nil {
		return err
	}
	if c.row.Deprecated != "" {
		c.warn(c.row.Deprecated)
	}
	if !c.Streams(c.r) {
		limit, err := c.timeout()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.r.Context(), limit)
		defer cancel()
		c.r = c.r.WithContext(ctx)
	}
	return h(c)
}

// timeout is how long a request may take: less if the client will not wait so long.
func (c *call) timeout() (time.Duration, error) {
	asked, err := time.ParseDuration(cmp.Or(c.query.Get("timeout"), "0"))
	if err != nil {
		return 0, apierrors.NewBadRequest("invalid timeout specified in the request URL - " + err.Error())
	}
	limit := maxRequest
	if c.verb == "list" || c.verb == "deletecollection" {
		limit = c.api.RequestTimeout
	}
	if asked <= 0 {
		return limit, nil
	}
	return min(asked, limit), nil
}

// handler returns what answers a verb at the call's path, or nil.
func (c *call) handler(verb string) handler {
	if !c.fits(verb) || c.Rest != "" && c.Subresource != "proxy" {
		return nil
	}
	name := c.Resource
	if c.Group != "" {
		name += "." + c.Group
	}
	if c.Subresource != "" {
		name += "/" + c.Subresource
	}
	if h := actions[name+" "+verb]; h != nil {
		return h
	}
	if h := actions[name+" *"]; h != nil {
		return h
	}
	if !c.offers(verb) {
		return nil
	}
	if c.Subresource == "scale" {
		return scaleVerbs[verb]
	}
	return verbs[verb]
}

// fits reports whether a verb is one for objects where the path names one, and else one for the whole collection.
func (c *call) fits(verb string) bool {
	switch verb {
	case "get", "update", "patch", "delete":
		return c.Name != ""
	case "create":
		return c.Name == "" || c.Subresource != ""
	case "list", "deletecollection":
		return c.Name == ""
	}
	return true
}

// refuseVerb returns 405 if the path has other verbs, else 404. As in Kubernetes, the errors for
// custom resources are worded differently.
func (c *call) refuseVerb() error {
	if c.row.Unmarshal != nil {
		if c.Subresource != "" && c.handler("get") == nil {
			return apierrors.NewNotFound(c.groupResource(), c.Name)
		}
		return apierrors.NewMethodNotSupported(c.groupResource(), c.verb)
	}
	for _, verb := range []string{"get", "list", "create", "update", "patch", "delete", "deletecollection"} {
		if c.handler(verb) != nil {
			return noRoute(http.StatusMethodNotAllowed)
		}
	}
	return noRoute(http.StatusNotFound)
}

// noRoute is the answer to requests that Kubernetes refuses before it looks for their resource.
func noRoute(code int) error {
	return apierrors.NewGenericServerResponse(code, "", schema.GroupResource{}, "", "", 0, false)
}

// serves reports whether there are built-in kinds of a group and version.
func (a *API) serves(group, version string) bool {
	return slices.ContainsFunc(a.Table.View().Rows, func(r *registry.Resource) bool {
		return r.Group == group && r.Version == version && r.Unmarshal == nil && !r.Remote
	})
}

// offers reports whether the row has a verb, and the subresource if one is named.
func (c *call) offers(verb string) bool {
	part := verb == "get" || verb == "update" || verb == "patch"
	switch c.Subresource {
	case "":
		if c.row.Namespaced && c.Namespace == "" && verb != "list" && verb != "watch" {
			return false // only these go over all namespaces
		}
		return len(c.row.Verbs) == 0 || slices.Contains(c.row.Verbs, verb)
	case "status":
		return c.row.Status != nil && part
	case "scale":
		return c.row.Scale != nil && part
	case "finalize":
		return c.row.Finalize != nil && verb == "update"
	}
	return c.row.Part(c.Subresource) != nil && part
}

func (c *call) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: c.row.Group, Resource: c.row.Name}
}

func (c *call) kind() schema.GroupVersionKind { return c.row.GroupVersion().WithKind(c.row.Kind) }

// target is what the call changes, in the name of a field manager.
func (c *call) target(dryRun []string, manager string) write.Target {
	t := write.Target{Resource: c.row, Subresource: c.Subresource, Namespace: c.Namespace, Name: c.Name, Manager: manager, DryRun: len(dryRun) > 0, Warn: c.warn, Annotate: audit.From(c.context()).Annotate}
	t.User, _ = authn.InProcess(c.r)
	return t
}

// maxWarnings is how many bytes of warnings a client gets. Its HTTP library refuses headers without end.
const maxWarnings = 4 << 10

// warn sends a text to the client, which kubectl prints. It must come before the answer begins. What is over maxWarnings is left out.
func (c *call) warn(text string) {
	c.warning.Lock()
	defer c.warning.Unlock()
	if c.warns[text] || c.warned >= maxWarnings {
		return
	}
	c.warns[text] = true
	text = strings.ToValidUTF8(text[:min(len(text), maxWarnings-c.warned)], "")
	c.warned += len(text)
	if header, err := net.NewWarningHeader(299, "-", text); err == nil {
		c.w.Header().Add("Warning", header)
	}
}

// maxBody is the size of the largest request.
const maxBody = 3 << 20

// body reads what the client sent.
func (c *call) body() ([]byte, error) {
	defer c.r.Body.Close()
	b, err := io.ReadAll(http.MaxBytesReader(c.w, c.r.Body, maxBody))
	var tooLarge *http.MaxBytesError
	if errors.As(err, &tooLarge) {
		return nil, apierrors.NewRequestEntityTooLargeError("limit is 3145728")
	}
	if err != nil {
		return nil, apierrors.NewBadRequest("read the body: " + err.Error())
	}
	return b, nil
}

// decode reads the request's object in any format into obj and fills in defaults.
func (c *call) decode(obj registry.Object, want schema.GroupVersionKind, validation string) error {
	format, err := bodyFormat(c.r.Header.Get("Content-Type"))
	if err != nil {
		return err
	}
	data, err := c.body()
	if err != nil {
		return err
	}
	body := codec.Body{Format: format, Data: data, Validation: validation}
	if want == c.kind() {
		body.Unmarshal = c.row.Unmarshal
	}
	warnings, err := body.Decode(obj, want)
	if err != nil {
		return err
	}
	for _, text := range warnings {
		c.warn(text)
	}
	if want == c.kind() && c.row.Default != nil {
		c.row.Default(obj)
	}
	audit.From(c.context()).Sent(obj, want)
	return nil
}

func (c *call) context() context.Context { return c.r.Context() }

func success(details *metav1.StatusDetails) *metav1.Status {
	return &metav1.Status{Status: metav1.StatusSuccess, Details: details}
}

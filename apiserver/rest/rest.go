// Package rest implements the HTTP handlers for API objects, with Kubernetes' verbs, options, media
// types and errors.
//
// Each request becomes a call, which is dispatched through one of two tables: verbs, for the
// operations common to all resources, and actions, for subresources with behaviour of their own.
// Reads are served from package cache and writes go through package write. Package apiserver
// authorizes a request before it gets here.
package rest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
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
	"github.com/xebec-io/xebec/internal/kube/token"
)

// Config is what an API needs.
type Config struct {
	Table   *registry.Table
	Cache   *cache.Cache
	Writer  *write.Writer
	Ledger  *ownership.FieldManager
	Tokens  *token.Issuer     // for serviceaccounts/token; nil: not served
	Kubelet http.RoundTripper // connects to kubelets, for logs, exec and port forwarding
	// Backends connects to pods and services. Endpoint returns the address of one of a Service's
	// pods; port is a number or a name.
	Backends  http.RoundTripper
	Endpoint  func(ctx context.Context, namespace, service, port string) (string, error)
	MayCreate func(*http.Request) error // authorizes an update that creates the object
	// Reauthorize, if set, returns an error if a request is no longer permitted.
	Reauthorize func(*http.Request) error
	Policy      authz.Cluster // for access reviews and the RBAC escalation check
	// Authenticate authenticates the token of a TokenReview.
	Authenticate authn.Authenticator
	// Refresh updates the table from the store. It is called before a possible custom resource is
	// reported as unknown, because another master may already have established its CRD.
	Refresh func(context.Context) error
	Serving context.Context // watches end when it is cancelled

	ExtendTokens   bool          // tokens injected into pods are valid for a year
	RequestTimeout time.Duration // for list and deletecollection
}

// API serves the resources of its table.
type API struct{ Config }

// New returns an API.
func New(c Config) *API {
	limitCopies()
	return &API{c}
}

// lookup returns the resource that a path names, or nil.
func (a *API) lookup(r *http.Request, p *Path) *registry.Resource {
	name := schema.GroupVersionResource{Group: p.Group, Version: p.Version, Resource: p.Resource}
	resource := a.Table.View().Resource(name)
	if resource != nil || !strings.Contains(p.Group, ".") || a.Refresh(r.Context()) != nil {
		return resource
	}
	return a.Table.View().Resource(name)
}

// core returns a resource of the core group.
func (a *API) core(name string) *registry.Resource {
	return a.Table.View().Resource(schema.GroupVersionResource{Version: "v1", Resource: name})
}

// handler serves one call. A returned error is sent as a Status, unless the response has begun.
type handler func(*call) error

// verbs are the generic handlers, for a resource and for those subresources that are part of the
// object.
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

// actions are the handlers of resources and subresources with their own behaviour, by resource,
// group, subresource and verb. * matches every method.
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
	"componentstatuses get":        (*call).componentStatuses,
	"componentstatuses list":       (*call).componentStatuses,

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

// call is the state of one request.
type call struct {
	Path
	api      *API
	w        http.ResponseWriter
	r        *http.Request
	query    url.Values // of r; must not be modified
	verb     string
	resource *registry.Resource
	media    media

	warning sync.Mutex // guards warns and the response header; webhooks run concurrently
	warns   map[string]bool
	warned  int // total bytes of the warnings
}

// objectRequestTimeout limits a request for a single object.
const objectRequestTimeout = 34 * time.Second

// ServeHTTP serves a resource request.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := PathOf(r)
	if path == nil {
		http.NotFound(w, r)
		return
	}
	resource := a.lookup(r, path)
	if resource == nil || !resource.Namespaced && path.Namespace != "" || resource.Namespaced && path.Namespace == "" && path.Name != "" {
		if path.Group == "" || a.serves(path.Group, path.Version) {
			WriteError(w, r, noRoute(http.StatusNotFound))
		} else {
			http.NotFound(w, r)
		}
		return
	}
	c := &call{Path: *path, api: a, w: w, r: r, query: r.URL.Query(), verb: path.Verb(r), resource: resource, warns: map[string]bool{}}
	if err := c.serve(); err != nil {
		WriteError(w, r, err)
	}
}

func (c *call) serve() (err error) {
	h := c.handler(c.verb)
	if h == nil {
		return c.rejectVerb()
	}
	if c.Subresource == "proxy" { // the backend negotiates the media type
		return h(c)
	}
	if c.media, err = negotiate(c.r.Header.Get("Accept"), c.verb == "watch", c.resource.Unmarshal != nil && c.Subresource != "scale"); err != nil {
		return err
	}
	if c.resource.Deprecated != "" {
		c.warn(c.resource.Deprecated)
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

// timeout returns the time limit of a request, which the client's timeout parameter can shorten.
func (c *call) timeout() (time.Duration, error) {
	asked, err := time.ParseDuration(cmp.Or(c.query.Get("timeout"), "0"))
	if err != nil {
		return 0, apierrors.NewBadRequest("invalid timeout specified in the request URL - " + err.Error())
	}
	limit := objectRequestTimeout
	if c.verb == "list" || c.verb == "deletecollection" {
		limit = c.api.RequestTimeout
	}
	if asked <= 0 {
		return limit, nil
	}
	return min(asked, limit), nil
}

// handler returns the handler for a verb at the call's path, or nil.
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

// fits reports whether a verb suits the path: an object verb needs a name, and a collection verb
// must not have one.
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

// rejectVerb returns 405 if the path supports other verbs, and otherwise 404. As in Kubernetes, the
// errors for custom resources are worded differently.
func (c *call) rejectVerb() error {
	if c.resource.Unmarshal != nil {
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

// noRoute returns the error for requests that Kubernetes rejects before it looks up their resource.
func noRoute(code int) error {
	return apierrors.NewGenericServerResponse(code, "", schema.GroupResource{}, "", "", 0, false)
}

// serves reports whether a group version has built-in resources.
func (a *API) serves(group, version string) bool {
	return slices.ContainsFunc(a.Table.View().Rows, func(r *registry.Resource) bool {
		return r.Group == group && r.Version == version && r.Unmarshal == nil && !r.Remote
	})
}

// offers reports whether the resource, or its named subresource, supports a verb.
func (c *call) offers(verb string) bool {
	part := verb == "get" || verb == "update" || verb == "patch"
	switch c.Subresource {
	case "":
		if c.resource.Namespaced && c.Namespace == "" && verb != "list" && verb != "watch" {
			return false // only list and watch work across namespaces
		}
		return len(c.resource.Verbs) == 0 || slices.Contains(c.resource.Verbs, verb)
	case "status":
		return c.resource.Status != nil && part
	case "scale":
		return c.resource.Scale != nil && part
	case "finalize":
		return c.resource.Finalize != nil && verb == "update"
	}
	return c.resource.Part(c.Subresource) != nil && part
}

func (c *call) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: c.resource.Group, Resource: c.resource.Name}
}

func (c *call) kind() schema.GroupVersionKind {
	return c.resource.GroupVersion().WithKind(c.resource.Kind)
}

// target returns the write target of the call, for a field manager.
func (c *call) target(dryRun []string, manager string) write.Target {
	t := write.Target{Resource: c.resource, Subresource: c.Subresource, Namespace: c.Namespace, Name: c.Name, Manager: manager, DryRun: len(dryRun) > 0, Warn: c.warn, Annotate: audit.From(c.context()).Annotate}
	t.User = authn.UserFrom(c.context())
	return t
}

// maxWarnings limits the bytes of warnings in a response. HTTP clients reject oversized headers.
const maxWarnings = 4 << 10

// warn adds a Warning header, which kubectl prints. It must be called before the response begins.
// Text beyond maxWarnings is dropped.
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

// maxBody limits the size of a request body.
const maxBody = 3 << 20

// body reads the request body.
func (c *call) body() ([]byte, error) {
	defer c.r.Body.Close()
	// A client cannot make the server allocate much by only announcing a large body.
	const maxAnnounced = 64 << 10
	b := bytes.NewBuffer(make([]byte, 0, min(max(c.r.ContentLength, 0), maxAnnounced)+bytes.MinRead))
	start := time.Now()
	_, err := b.ReadFrom(http.MaxBytesReader(c.w, c.r.Body, maxBody))
	var tooLarge *http.MaxBytesError
	if errors.As(err, &tooLarge) {
		return nil, apierrors.NewRequestEntityTooLargeError("limit is 3145728")
	}
	if err != nil {
		return nil, apierrors.NewBadRequest("read the body: " + err.Error())
	}
	// A client could otherwise open a request, and complete it after it has lost its access.
	if time.Since(start) > time.Second && c.api.Reauthorize != nil {
		err = c.api.Reauthorize(c.r)
	}
	return b.Bytes(), err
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
		body.Unmarshal = c.resource.Unmarshal
	}
	warnings, err := body.Decode(obj, want)
	if err != nil {
		return err
	}
	for _, text := range warnings {
		c.warn(text)
	}
	if want == c.kind() && c.resource.Default != nil {
		c.resource.Default(obj)
	}
	audit.From(c.context()).Sent(obj, want)
	return nil
}

func (c *call) context() context.Context { return c.r.Context() }

func success(details *metav1.StatusDetails) *metav1.Status {
	return &metav1.Status{Status: metav1.StatusSuccess, Details: details}
}

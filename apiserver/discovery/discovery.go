// Package discovery serves the API discovery documents, which it computes from the registry.
// kubectl uses them to resolve short names such as "deploy" and to find verbs and subresources.
//
// Both forms are served: one document per group and version, and aggregated discovery
// (apidiscovery.k8s.io/v2), which lists everything in two responses. These have an ETag, so a
// client with a current copy gets 304 Not Modified.
package discovery

import (
	"bytes"
	"cmp"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	apidiscoveryv2 "k8s.io/api/apidiscovery/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/version"

	"github.com/xebec-io/xebec/api/scheme"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Handler serves /api, /apis and the paths below them down to a group and version. The documents
// are rebuilt on the first request after the table has changed.
func Handler(table *registry.Table) (http.Handler, error) {
	h := &handler{table: table}
	table.Subscribe(func(*registry.View) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.cached = nil // its view refers to removed resources
	})
	_, err := h.current()
	return h, err
}

type handler struct {
	table  *registry.Table
	mu     sync.Mutex // guards made
	cached *documents
}

// documents are the discovery documents for one view of the table.
type documents struct {
	of                 *registry.View
	legacy, aggregated map[string]*document // by path
}

func (h *handler) current() (*documents, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.table.View()
	if h.cached != nil && h.cached.of == view {
		return h.cached, nil
	}
	groups := group(view.Rows)
	d := &documents{of: view, legacy: map[string]*document{}, aggregated: map[string]*document{}}
	for path, object := range legacyDocuments(groups) {
		if err := add(d.legacy, path, object); err != nil {
			return nil, err
		}
	}
	core, others := aggregate(groups)
	for path, list := range map[string]*apidiscoveryv2.APIGroupDiscoveryList{"/api": core, "/apis": others} {
		if err := add(d.aggregated, path, list); err != nil {
			return nil, err
		}
	}
	h.cached = d
	return d, nil
}

// document is a response in each of its encodings.
type document struct {
	json, protobuf []byte
	etag           string
}

const (
	jsonType     = "application/json"
	protobufType = "application/vnd.kubernetes.protobuf"
	// aggregatedAs is the media type's parameters for aggregated discovery.
	aggregatedAs = ";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
)

func add(to map[string]*document, path string, object runtime.Object) error {
	text, err := json.Marshal(object)
	if err != nil {
		return fmt.Errorf("encode discovery of %s: %w", path, err)
	}
	d := &document{json: append(text, '\n'), etag: fmt.Sprintf(`"%X"`, sha512.Sum512(text))}
	if info, ok := runtime.SerializerInfoForMediaType(scheme.Codecs.SupportedMediaTypes(), protobufType); ok {
		var b bytes.Buffer
		if err := info.Serializer.Encode(object, &b); err != nil {
			return fmt.Errorf("encode discovery of %s: %w", path, err)
		}
		d.protobuf = b.Bytes()
	}
	to[path] = d
	return nil
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "discovery supports only GET and HEAD", http.StatusMethodNotAllowed)
		return
	}
	documents, err := h.current()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	path := strings.TrimSuffix(r.URL.Path, "/")
	d, as := documents.legacy[path], ""
	contentType, aggregated := negotiate(r.Header.Get("Accept"), documents.aggregated[path] != nil)
	if aggregated {
		d, as = documents.aggregated[path], aggregatedAs
	}
	if d == nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Vary", "Accept")
	if aggregated {
		w.Header().Set("ETag", d.etag)
		w.Header().Set("Cache-Control", "public")
		if r.Header.Get("If-None-Match") == d.etag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
	}
	body := d.json
	if contentType == protobufType {
		body = d.protobuf
	}
	w.Header().Set("Content-Type", contentType+as)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Write(body) // fails only if the client has disconnected
}

// negotiate returns the first supported media type in an Accept header. Clients list their
// preference first.
func negotiate(accept string, mayAggregate bool) (contentType string, aggregated bool) {
	for clause := range strings.SplitSeq(accept, ",") {
		kind, params, err := mime.ParseMediaType(clause)
		if err != nil || kind != jsonType && kind != protobufType {
			continue
		}
		if params["as"] == "" {
			return kind, false
		}
		if mayAggregate && params["as"] == "APIGroupDiscoveryList" && params["g"] == apidiscoveryv2.GroupName && params["v"] == "v2" {
			return kind, true
		}
	}
	return jsonType, false
}

// apiGroup is the resources of a group by version, from the most stable version to the least.
type apiGroup struct {
	name     string
	versions []*apiVersion
}

type apiVersion struct {
	name      string
	resources []*registry.Resource
	stale     bool // the aggregated API server is unavailable
}

// groupOrder lists the built-in groups by their priority in Kubernetes.
var groupOrder = []string{
	"", "apiregistration.k8s.io", "apps", "events.k8s.io", "authentication.k8s.io", "authorization.k8s.io", "autoscaling", "batch",
	"certificates.k8s.io", "networking.k8s.io", "policy", "rbac.authorization.k8s.io", "storage.k8s.io", "admissionregistration.k8s.io",
	"apiextensions.k8s.io", "scheduling.k8s.io", "coordination.k8s.io", "node.k8s.io", "discovery.k8s.io", "resource.k8s.io",
	"flowcontrol.apiserver.k8s.io", "storagemigration.k8s.io",
}

// compareGroups orders built-in groups before custom ones, and those before aggregated ones.
// kubectl resolves an ambiguous name to the first group that has it, so the order must not depend
// on when a master learned of a group.
func compareGroups(a, b *registry.Resource) int {
	rank := func(r *registry.Resource) int {
		if i := slices.Index(groupOrder, r.Group); i >= 0 {
			return i
		}
		if r.Remote {
			return len(groupOrder) + 1
		}
		return len(groupOrder)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Group, b.Group))
}

func group(resources []*registry.Resource) (groups []*apiGroup) {
	byName := map[string]*apiGroup{}
	for _, r := range slices.SortedStableFunc(slices.Values(resources), compareGroups) {
		g := byName[r.Group]
		if g == nil {
			g = &apiGroup{name: r.Group}
			byName[r.Group] = g
			groups = append(groups, g)
		}
		i := slices.IndexFunc(g.versions, func(v *apiVersion) bool { return v.name == r.Version })
		if i < 0 {
			i = len(g.versions)
			g.versions = append(g.versions, &apiVersion{name: r.Version})
		}
		if v := g.versions[i]; r.Stale {
			v.stale = true
		} else {
			v.resources = append(v.resources, r)
		}
	}
	for _, g := range groups {
		slices.SortStableFunc(g.versions, func(a, b *apiVersion) int { return version.CompareKubeAwareVersionStrings(b.name, a.name) })
	}
	return groups
}

var allVerbs = metav1.Verbs{"create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"}

func verbs(r *registry.Resource) metav1.Verbs {
	if r.Verbs != nil {
		return r.Verbs
	}
	return allVerbs
}

// subresources returns the subresources of a resource, sorted by name.
func subresources(r *registry.Resource) []registry.Action {
	part := metav1.Verbs{"get", "patch", "update"}
	list := append([]registry.Action(nil), r.Actions...)
	if r.Status != nil {
		list = append(list, registry.Action{Name: "status", Group: r.Group, Version: r.Version, Kind: r.Kind, Verbs: part})
	}
	for _, p := range r.Parts {
		list = append(list, registry.Action{Name: p.Name, Group: r.Group, Version: r.Version, Kind: r.Kind, Verbs: part})
	}
	if r.Scale != nil {
		list = append(list, registry.Action{Name: "scale", Group: "autoscaling", Version: "v1", Kind: "Scale", Verbs: part})
	}
	if r.Finalize != nil {
		list = append(list, registry.Action{Name: "finalize", Group: r.Group, Version: r.Version, Kind: r.Kind, Verbs: metav1.Verbs{"update"}})
	}
	return sorted(list)
}

package openapi

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/munnerz/goautoneg"
	"k8s.io/kube-openapi/pkg/handler3"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Handler serves /openapi/v2, /openapi/v3 and the documents below that.
func Handler(table *registry.Table) http.Handler {
	h := &documentHandler{}
	h.current.Store(&documents{})
	table.Subscribe(func(view *registry.View) { h.current.Store(h.current.Load().next(view)) })
	return h
}

type documentHandler struct{ current atomic.Pointer[documents] }

// documents is the immutable set of documents for one view of the table.
type documents struct {
	v2    *document
	v3    map[string]*document // by URL path
	index func() (*encoded, error)
}

// document builds each of its encodings on first use.
type document struct {
	resources      []*registry.Resource
	json, protobuf func() (*encoded, error)
}

const v3Path = "/openapi/v3"

// next returns the documents for a new view. It reuses those whose resources are unchanged.
func (d *documents) next(view *registry.View) *documents {
	local := slices.DeleteFunc(slices.Clone(view.Rows), func(r *registry.Resource) bool { return r.Remote })
	byPath := map[string][]*registry.Resource{}
	for _, r := range local {
		path := v3Path + root(r.GroupVersion())
		byPath[path] = append(byPath[path], r)
	}
	next := &documents{v2: reuse(d.v2, local, newV2), v3: map[string]*document{}}
	for path, resources := range byPath {
		next.v3[path] = reuse(d.v3[path], resources, newV3)
	}
	next.index = sync.OnceValues(func() (*encoded, error) { return encode(next.writeIndex) })
	return next
}

func reuse(old *document, resources []*registry.Resource, create func([]*registry.Resource) *document) *document {
	if old != nil && slices.Equal(old.resources, resources) {
		return old
	}
	return create(resources)
}

// writeIndex lists the v3 documents with their hashes, under which clients cache them indefinitely.
func (d *documents) writeIndex(w io.Writer) error {
	index := handler3.OpenAPIV3Discovery{Paths: map[string]handler3.OpenAPIV3DiscoveryGroupVersion{}}
	for path, document := range d.v3 {
		e, err := document.json()
		if err != nil {
			return err
		}
		index.Paths[strings.TrimPrefix(path, v3Path+"/")] = handler3.OpenAPIV3DiscoveryGroupVersion{ServerRelativeURL: path + "?hash=" + e.hash}
	}
	return json.NewEncoder(w).Encode(index)
}

// ServeHTTP implements http.Handler.
func (h *documentHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d := h.current.Load()
	switch path := strings.TrimSuffix(r.URL.Path, "/"); {
	case path == "/openapi/v2":
		d.v2.serve(w, r, "v2")
	case path == v3Path:
		serve(w, r, "application/json", d.index)
	case d.v3[path] != nil:
		d.v3[path].serve(w, r, "v3")
	default:
		http.NotFound(w, r)
	}
}

// serve responds with the encoding that the client prefers.
func (d *document) serve(w http.ResponseWriter, r *http.Request, version string) {
	protobuf := "application/com.github.proto-openapi.spec." + version + ".v1.0+protobuf"
	deprecated := "application/com.github.proto-openapi.spec." + version + "@v1.0+protobuf"
	w.Header().Add("Vary", "Accept")
	switch goautoneg.Negotiate(cmp.Or(r.Header.Get("Accept"), "*/*"), []string{"application/json", protobuf, deprecated}) {
	case "application/json":
		serve(w, r, "application/json", d.json)
	case protobuf, deprecated:
		serve(w, r, protobuf, d.protobuf)
	default:
		http.Error(w, "the document is available as application/json and "+protobuf, http.StatusNotAcceptable)
	}
}

func serve(w http.ResponseWriter, r *http.Request, contentType string, build func() (*encoded, error)) {
	e, err := build()
	if err != nil {
		http.Error(w, "build the OpenAPI document: "+err.Error(), http.StatusInternalServerError)
		return
	}
	header, etag := w.Header(), `"`+e.hash+`"`
	switch r.URL.Query().Get("hash") {
	case "":
	case e.hash:
		header.Set("Cache-Control", "public, immutable")
		header.Set("Expires", time.Now().AddDate(1, 0, 0).UTC().Format(http.TimeFormat))
	default:
		http.Redirect(w, r, r.URL.Path+"?hash="+e.hash, http.StatusMovedPermanently)
		return
	}
	header.Set("ETag", etag)
	header.Add("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("If-None-Match"), etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	header.Set("Content-Type", contentType)
	// A write fails only if the client has disconnected.
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		header.Set("Content-Encoding", "gzip")
		_, _ = w.Write(e.gzipped)
	} else {
		_ = e.writeTo(w)
	}
}

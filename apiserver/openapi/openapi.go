// Package openapi serves the OpenAPI v3 documents (one per group and version) and the OpenAPI v2
// document, which it computes from the registry's resources and their Go types. `kubectl explain`
// prints them, and `kubectl apply` uses them to find the merge strategy of lists and whether the
// server validates fields.
//
// The documents are built on first use, because they take time and several megabytes and many
// servers never get a request for them.
package openapi

import (
	"crypto/rand"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/kube-openapi/pkg/cached"
	"k8s.io/kube-openapi/pkg/handler"
	"k8s.io/kube-openapi/pkg/handler3"
	"k8s.io/kube-openapi/pkg/openapiconv"
	"k8s.io/kube-openapi/pkg/spec3"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// Handler serves /openapi/v2, /openapi/v3 and what is below that.
func Handler(table *registry.Table) http.Handler { return &documents{table: table} }

// documents follow the table: those of versions whose rows have changed are made anew.
type documents struct {
	table *registry.Table

	mu   sync.Mutex // guards everything below
	seen *registry.View
	rows map[schema.GroupVersion][]*registry.Resource
	v2   http.Handler
	v3   *handler3.OpenAPIService
}

// ServeHTTP implements http.Handler.
func (d *documents) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v2, v3 := d.current()
	switch path := strings.TrimSuffix(r.URL.Path, "/"); {
	case path == "/openapi/v2":
		v2.ServeHTTP(w, r)
	case path == "/openapi/v3":
		v3.HandleDiscovery(w, r)
	case strings.HasPrefix(path, "/openapi/v3/"):
		v3.HandleGroupVersion(w, r)
	default:
		http.NotFound(w, r)
	}
}

func (d *documents) current() (http.Handler, *handler3.OpenAPIService) {
	d.mu.Lock()
	defer d.mu.Unlock()
	view := d.table.View()
	if d.seen == view {
		return d.v2, d.v3
	}
	d.seen = view
	local := slices.DeleteFunc(slices.Clone(view.Rows), func(r *registry.Resource) bool { return r.Remote })
	all := http.NewServeMux()
	handler.NewOpenAPIServiceLazy(once(func() (*spec.Swagger, error) {
		document, _, err := describe(local, 2)
		return document, err
	})).RegisterOpenAPIVersionedService("/openapi/v2", all)
	d.v2 = all

	if d.v3 == nil {
		d.v3 = handler3.NewOpenAPIService()
	}
	now := map[schema.GroupVersion][]*registry.Resource{}
	for _, r := range local {
		now[r.GroupVersion()] = append(now[r.GroupVersion()], r)
	}
	for version, rows := range now {
		if !slices.Equal(rows, d.rows[version]) {
			d.v3.UpdateGroupVersionLazy(root(version)[1:], once(func() (*spec3.OpenAPI, error) { return describeV3(rows) }))
		}
	}
	for version := range d.rows {
		if now[version] == nil {
			d.v3.DeleteGroupVersion(root(version)[1:])
		}
	}
	d.rows = now
	return d.v2, d.v3
}

func describeV3(rows []*registry.Resource) (*spec3.OpenAPI, error) {
	document, choices, err := describe(rows, 3)
	if err != nil {
		return nil, err
	}
	converted := openapiconv.ConvertV2ToV3(document)
	for name, schema := range choices {
		converted.Components.Schemas[name] = &schema
	}
	return converted, nil
}

// once makes a document when it is first asked for. The library keeps the bytes of the one that it replaces unless their
// etags differ. Clients get another etag, which is computed from the bytes.
func once[T any](make func() (T, error)) cached.Value[T] {
	return cached.Once(cached.Func(func() (T, string, error) {
		document, err := make()
		return document, rand.Text(), err
	}))
}

// root is the path that the resources of a group and version are below.
func root(v schema.GroupVersion) string {
	if v.Group == "" {
		return "/api/" + v.Version
	}
	return "/apis/" + v.Group + "/" + v.Version
}

// describe makes the document of some resources for a version of OpenAPI, in the form of version 2, and the definitions that are different in version 3.
func describe(resources []*registry.Resource, version int) (_ *spec.Swagger, choices map[string]spec.Schema, _ error) {
	types := newTypes()
	types.version = version
	for _, r := range resources {
		if r.Types == nil || r.Schema != nil {
			continue
		}
		converter, err := r.Types()
		if err != nil {
			return nil, nil, err
		}
		obj := r.New()
		obj.GetObjectKind().SetGroupVersionKind(r.GroupVersion().WithKind(r.Kind))
		typed, err := converter.ObjectToTyped(obj)
		if err != nil {
			return nil, nil, err
		}
		types.merging = append(types.merging, typed.Schema())
	}
	paths := map[string]spec.PathItem{}
	for _, r := range resources {
		(&routes{Resource: r, types: types, paths: paths}).add()
	}
	return &spec.Swagger{SwaggerProps: spec.SwaggerProps{
		Swagger:     "2.0",
		Info:        &spec.Info{InfoProps: spec.InfoProps{Title: "Kubernetes", Version: "v1.37"}},
		Paths:       &spec.Paths{Paths: paths},
		Definitions: types.definitions,
	}}, types.choices, nil
}

// Models returns the definitions of Go types and of all that they refer to, by name.
func Models(goTypes ...reflect.Type) map[string]*spec.Schema {
	types := newTypes()
	for _, t := range goTypes {
		types.of(t)
	}
	models := map[string]*spec.Schema{}
	for name, definition := range types.definitions {
		models[name] = &definition
	}
	return models
}

// ModelName is how the definition of a kind is called that users define: com.example.v1.Widget.
func ModelName(kind schema.GroupVersionKind) string {
	parts := strings.Split(kind.Group, ".")
	slices.Reverse(parts)
	return strings.Join(parts, ".") + "." + kind.Version + "." + kind.Kind
}

// Reference refers to the definition of a Go type.
func Reference(value interface{ OpenAPIModelName() string }) *spec.Schema {
	return spec.RefSchema("#/definitions/" + value.OpenAPIModelName())
}

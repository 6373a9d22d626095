package openapi

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/api/scheme"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// verb describes how an API verb maps to HTTP.
type verb struct {
	name       string
	method     string
	collection bool   // uses the collection's path instead of an object's
	action     string // the value of x-kubernetes-action
	id         string // prefix of the operation ID, which names generated client functions
	text       string
	query      any // the options type of the query parameters, or nil
	body       any // the request body; nil: the object if sends is set, else none
	sends      bool
	response   any // nil: the object
}

var verbs = []verb{
	{name: "list", method: "get", collection: true, action: "list", id: "list", text: "list or watch objects of kind", query: metav1.ListOptions{}},
	{name: "create", method: "post", collection: true, action: "post", id: "create", text: "create a", query: metav1.CreateOptions{}, sends: true},
	{name: "deletecollection", method: "delete", collection: true, action: "deletecollection", id: "deleteCollection", text: "delete a collection of",
		query: metav1.ListOptions{}, body: metav1.DeleteOptions{}, response: metav1.Status{}},
	{name: "get", method: "get", action: "get", id: "read", text: "read the specified"},
	{name: "update", method: "put", action: "put", id: "replace", text: "replace the specified", query: metav1.UpdateOptions{}, sends: true},
	{name: "patch", method: "patch", action: "patch", id: "patch", text: "partially update the specified", query: metav1.PatchOptions{}, body: metav1.Patch{}},
	{name: "delete", method: "delete", action: "delete", id: "delete", text: "delete a", query: metav1.DeleteOptions{}, body: metav1.DeleteOptions{}, response: metav1.Status{}},
}

// routes builds the paths of one resource.
type routes struct {
	*registry.Resource
	types *typeSet
	paths map[string]spec.PathItem
}

// target is the resource or subresource that the operations of a path act on.
type target struct {
	kind   schema.GroupVersionKind
	schema spec.Schema
	suffix string // suffix of the operation ID
}

func (r *routes) add() {
	whole := target{kind: r.GroupVersion().WithKind(r.Kind), schema: r.object()}
	collection := root(r.GroupVersion())
	if r.Namespaced {
		if r.serves(verbs[0]) {
			everywhere := target{kind: whole.kind, schema: whole.schema, suffix: "ForAllNamespaces"}
			r.operation(collection+"/"+r.Name, "", verbs[0], everywhere)
		}
		collection += "/namespaces/{namespace}"
	}
	collection += "/" + r.Name
	item := collection + "/{name}"
	for _, v := range verbs {
		if !r.serves(v) {
			continue
		}
		path := item
		if v.collection {
			path = collection
		}
		r.operation(path, r.scope(), v, whole)
	}

	if r.Status != nil {
		r.subresource(item, "status", whole, "get", "update", "patch")
	}
	for _, p := range r.Parts {
		r.subresource(item, p.Name, whole, "get", "update", "patch")
	}
	if r.Finalize != nil {
		r.subresource(item, "finalize", whole, "update")
	}
	if r.Scale != nil {
		scale := target{kind: autoscalingv1.SchemeGroupVersion.WithKind("Scale"), schema: r.types.of(reflect.TypeFor[autoscalingv1.Scale]())}
		r.subresource(item, "scale", scale, "get", "update", "patch")
	}
	for _, a := range r.Actions {
		if strings.HasSuffix(a.Kind, "Options") {
			// OpenAPI cannot describe a streaming subresource.
			continue
		}
		kind := schema.GroupVersionKind{Group: a.Group, Version: a.Version, Kind: a.Kind}
		if object, err := scheme.Scheme.New(kind); err == nil {
			r.subresource(item, a.Name, target{kind: kind, schema: r.types.of(reflect.TypeOf(object))}, a.Verbs...)
		}
	}
}

// object is the schema of the resource's objects.
func (r *routes) object() spec.Schema {
	if r.Schema == nil {
		return r.types.of(reflect.TypeOf(r.New()))
	}
	kind := r.GroupVersion().WithKind(r.Kind)
	if _, ok := r.types.definitions[ModelName(kind)]; ok { // a custom schema is expensive to build
		return *spec.RefSchema("#/definitions/" + ModelName(kind))
	}
	s := r.Schema(r.types.version)
	s.AddExtension(kindKey, []any{kindExtension(kind)})
	r.types.of(reflect.TypeFor[metav1.ObjectMeta]())
	return r.types.define(ModelName(kind), *s)
}

// list returns the schema of the resource's list kind.
func (r *routes) list() spec.Schema {
	if r.Schema == nil {
		return r.types.of(reflect.TypeOf(r.NewList()))
	}
	kind := r.GroupVersion().WithKind(r.List())
	items := r.object()
	doc := metav1.List{}.SwaggerDoc()
	s := spec.Schema{SchemaProps: spec.SchemaProps{Type: spec.StringOrArray{"object"}, Description: r.List() + " is a list of " + r.Kind, Required: []string{"items"}}}
	s.SetProperty("apiVersion", *spec.StringProperty().WithDescription(metav1.TypeMeta{}.SwaggerDoc()["apiVersion"]))
	s.SetProperty("kind", *spec.StringProperty().WithDescription(metav1.TypeMeta{}.SwaggerDoc()["kind"]))
	metadata := r.types.of(reflect.TypeFor[metav1.ListMeta]())
	s.SetProperty("metadata", *metadata.WithDescription(doc["metadata"]))
	s.SetProperty("items", *spec.ArrayProperty(&items).WithDescription("List of " + r.Name))
	s.AddExtension(kindKey, []any{kindExtension(kind)})
	return r.types.define(ModelName(kind), s)
}

func (r *routes) serves(v verb) bool { return r.Verbs == nil || slices.Contains(r.Verbs, v.name) }

func (r *routes) scope() string {
	if r.Namespaced {
		return "Namespaced"
	}
	return ""
}

// subresource adds the operations of a subresource.
func (r *routes) subresource(item, name string, of target, served ...string) {
	of.suffix = strings.ToUpper(name[:1]) + name[1:]
	for _, v := range verbs {
		if slices.Contains(served, v.name) {
			r.operation(item+"/"+name, r.scope(), v, of)
		}
	}
}

var (
	bodyTypes  = []string{"application/json", "application/yaml", "application/vnd.kubernetes.protobuf"}
	watchTypes = []string{"application/json;stream=watch", "application/vnd.kubernetes.protobuf;stream=watch"}
	patchTypes = []string{string(types.JSONPatchType), string(types.MergePatchType), string(types.StrategicMergePatchType), string(types.ApplyYAMLPatchType)}
)

// operation adds one method to a path.
func (r *routes) operation(path, scope string, v verb, of target) {
	group, _, _ := strings.Cut(cmp.Or(r.Group, "core"), ".")
	op := &spec.Operation{OperationProps: spec.OperationProps{
		ID:          operationID(v, group, r.Version, scope+r.Kind+of.suffix),
		Tags:        []string{group + "_" + r.Version},
		Description: v.text + " " + r.Kind,
		Consumes:    bodyTypes,
		Produces:    bodyTypes,
		Parameters:  queryParameters(v.query),
	}}
	if v.name == "deletecollection" {
		op.Parameters = append(op.Parameters, queryParameters(metav1.DeleteOptions{})...)
	}
	op.AddExtension("x-kubernetes-action", v.action)
	op.AddExtension(kindKey, kindExtension(of.kind))

	var body *spec.Schema
	if v.body != nil {
		options := r.types.of(reflect.TypeOf(v.body))
		body = &options
	}
	response := of.schema
	if v.sends {
		body = &of.schema
	}
	if v.response != nil {
		response = r.types.of(reflect.TypeOf(v.response))
	}
	switch v.name {
	case "list":
		response = r.list()
		op.Produces = slices.Concat(bodyTypes, watchTypes)
	case "patch":
		op.Consumes = patchTypes
	}
	op.Consumes, op.Produces = r.supported(op.Consumes), r.supported(op.Produces)
	if body != nil {
		op.Parameters = append(op.Parameters, spec.Parameter{ParamProps: spec.ParamProps{
			Name: "body", In: "body", Schema: body, Required: v.method != "delete",
		}})
	}
	op.Responses = r.responses(response, v.method == "post")

	item, known := r.paths[path]
	if !known {
		item.Parameters = pathParameters(path)
	}
	switch v.method {
	case "get":
		item.Get = op
	case "post":
		item.Post = op
	case "put":
		item.Put = op
	case "patch":
		item.Patch = op
	case "delete":
		item.Delete = op
	}
	r.paths[path] = item
}

// supported omits, for a custom resource, the media types that need a Go type. Clients rely on this
// list: kubectl apply sends a strategic merge patch if one is offered.
func (r *routes) supported(mediaTypes []string) []string {
	if r.Schema == nil {
		return mediaTypes
	}
	return slices.DeleteFunc(slices.Clone(mediaTypes), func(t string) bool {
		return t == string(types.StrategicMergePatchType) || strings.Contains(t, "protobuf")
	})
}

// operationID makes names like createAppsV1NamespacedDeployment and
// deleteAppsV1CollectionNamespacedDeployment.
func operationID(v verb, group, version, object string) string {
	where := strings.ToUpper(group[:1]) + group[1:] + strings.ToUpper(version[:1]) + version[1:]
	if v.name == "deletecollection" {
		return "delete" + where + "Collection" + object
	}
	return v.id + where + object
}

func (r *routes) responses(body spec.Schema, created bool) *spec.Responses {
	response := func(text string, schema *spec.Schema) spec.Response {
		return spec.Response{ResponseProps: spec.ResponseProps{Description: text, Schema: schema}}
	}
	codes := map[int]spec.Response{200: response("OK", &body), 401: response("Unauthorized", nil)}
	if created {
		codes[201] = response("Created", &body)
	}
	return &spec.Responses{ResponsesProps: spec.ResponsesProps{StatusCodeResponses: codes}}
}

func pathParameters(path string) (list []spec.Parameter) {
	for _, name := range []string{"name", "namespace"} {
		if strings.Contains(path, "{"+name+"}") {
			list = append(list, spec.Parameter{
				ParamProps:   spec.ParamProps{Name: name, In: "path", Required: true},
				SimpleSchema: spec.SimpleSchema{Type: "string"},
			})
		}
	}
	return list
}

// queryParameters returns the scalar fields of an options type as query parameters.
func queryParameters(options any) (list []spec.Parameter) {
	if options == nil {
		return nil
	}
	var doc map[string]string
	if d, ok := options.(documented); ok {
		doc = d.SwaggerDoc()
	}
	kinds := map[reflect.Kind]string{reflect.String: "string", reflect.Bool: "boolean", reflect.Int64: "integer"}
	for f := range reflect.TypeOf(options).Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		of := f.Type
		if of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
			of = of.Elem()
		}
		if kind := kinds[of.Kind()]; kind != "" && name != "" {
			list = append(list, spec.Parameter{
				ParamProps:   spec.ParamProps{Name: name, In: "query", Description: doc[name]},
				SimpleSchema: spec.SimpleSchema{Type: kind},
			})
		}
	}
	return list
}

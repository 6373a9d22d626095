//go:build differential

package differential

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"
)

//go:embed testdata/crds.yaml
var definitions []byte

var customKinds = []kind{
	{group: "zoo.example.com", version: "v1", name: "Widget", resource: "widgets"},
	{group: "apps.example.com", version: "v1alpha1", name: "Gadget", resource: "gadgets", cluster: true},
}

var documentReasons = []*Reason{
	because("A custom resource of another kind is refused with 400; the reference refuses it with 422.",
		`/create another kind$`, `^code: 400, not 422`),
	because("A POST to the name of a custom resource is refused; the reference creates the object.",
		`/post to an object$`, `^code: 405, not 201`),
	because("A negative scale is refused as a Scale; the reference refuses the custom resource.",
		`: patch a wrong scale$`, refusal),
	because("A list of custom resources has no empty continue token.",
		`/life/`, `^\.metadata\.continue lacks: ""`),
	because("Every kind is stored as v1; the reference stores five in a beta version.",
		`^discovery/`, `storageVersionHash`),
	because("Aggregated discovery always names a kind's group and version; the reference leaves out those of the resource.",
		`^aggregated/`, `responseKind\.(group|version): "[^"]+", not ""$`),
	because("OpenAPI describes resources only: not discovery, the deprecated watch paths, or exec, attach, port forwarding and proxies.",
		`^openapi/`, `^\.(api|apis(/[^/]+)?|version|openid/v1/jwks|\.well-known/\S+) lacks: true|lacks: .*"action":"(watch|watchlist|connect)"`+
			`|\.(API(Group|Resource)(List)?|APIVersions|GroupVersionForDiscovery|ServerAddressByClientCIDR|WatchEvent|RawExtension|Info) lacks`),
	because("Built-in schemas lack what only Kubernetes' source comments say: enums, unions, zero defaults, and list and map types that are the default.",
		`^openapi/`, `^\.schemas\.io\.k8s\.\S+\.(enum lacks|x-kubernetes-unions lacks|default lacks: (""|0|false|\{\})$|x-kubernetes-(list-type lacks: "atomic"|map-type lacks: "granular"))`),
	because("DeleteOptions is listed for other groups and versions.",
		`^openapi/`, `DeleteOptions\.x-kubernetes-group-version-kind`),
	because("Lists of custom resources and embedded resources have other descriptions; lists have no selectable fields.",
		`^openapi/`, `(List|Gadgetry|template)\.(properties\.\w+\.description|x-kubernetes-selectable-fields lacks)`),
	because("Custom groups are ordered by name, as in aggregated discovery; the reference's plain list orders them by the names of their APIServices.",
		`^discovery/order`, `: "\w+\.example\.\w+", not "\w+\.example\.\w+"`),
	because("Deleting a collection of custom resources lists the parameter dryRun, which both support.",
		`^openapi/`, `^\.paths\.delete \S+example\S+\.dryRun has`),
	because("The scale of a custom resource has the kind Scale; the reference names the resource's kind.",
		`^openapi/`, `/widgets/\{name\}/scale\.kind`),
}

// With several custom groups installed, the documents by which clients decide what to send, and
// the custom resources themselves, are those of the reference.
func TestCustomResourcesAndDocuments(t *testing.T) {
	ours, theirs := startOurs(t), startReference(t, *reference)
	var cases []Case
	for _, k := range customKinds {
		objects, err := k.objects()
		if err != nil {
			t.Fatal(err)
		}
		cases = append(cases, life(k, objects), repeats(k, objects))
	}
	results := map[*Server]map[string]*Answer{}
	for _, s := range []*Server{ours, theirs} {
		installDefinitions(t, s)
		answers, err := s.Ask(t.Context(), cases)
		if err != nil {
			t.Fatal(err)
		}
		for name, document := range documents(t, s) {
			answers[name] = &Answer{Body: document}
		}
		results[s] = answers
	}
	counts := map[*Reason]int{}
	for _, name := range slices.Sorted(maps.Keys(results[theirs])) {
		// A document that only we have shows in the list of groups or in the OpenAPI index.
		lines := Compare(cmp.Or(results[ours][name], &Answer{}), results[theirs][name])
		if len(lines) > 0 && strings.HasPrefix(lines[0], "code:") {
			lines = lines[:1] // the rest follows from it
		}
		for _, line := range unexplained(documentReasons, counts, name, lines) {
			t.Error(line)
		}
	}
	logReasons(t, documentReasons, counts)
	t.Logf("%d responses and documents were compared", len(results[theirs]))
}

// installDefinitions returns when the server publishes all CRDs.
func installDefinitions(t *testing.T, s *Server) {
	var crds []object
	if err := yaml.Unmarshal(definitions, &crds); err != nil {
		t.Fatal(err)
	}
	for _, crd := range crds {
		post(t, s, &values{}, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)
	}
	for _, crd := range crds {
		version := at(crd, "spec", "versions").([]any)[0].(object)["name"]
		groupVersion, plural := fmt.Sprint(at(crd, "spec", "group"), "/", version), at(crd, "spec", "names", "plural").(string)
		for path, want := range map[string]string{
			"/apis": groupVersion, "/apis/" + groupVersion: plural, "/openapi/v3": groupVersion, "/openapi/v3/apis/" + groupVersion: plural, "/openapi/v2": groupVersion + "/" + plural,
		} {
			for begin := time.Now(); !strings.Contains(text(get(t, s, path, "")), want); time.Sleep(200 * time.Millisecond) {
				if time.Since(begin) > 3*time.Minute {
					t.Fatalf("%s does not show %s", s.URL+path, want)
				}
			}
		}
	}
}

// get returns a JSON document, or nil if there is none.
func get(t *testing.T, s *Server, path, accept string) (document object) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept", cmp.Or(accept, "application/json"))
	resp, err := s.Client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		if err := json.NewDecoder(resp.Body).Decode(&document); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	return document
}

// at returns the value at a path of keys, or nil.
func at(value any, keys ...string) any {
	for _, key := range keys {
		o, _ := value.(object)
		value = o[key]
	}
	return value
}

func items(value any, keys ...string) []any {
	list, _ := at(value, keys...).([]any)
	return list
}

func entries(value any, keys ...string) object {
	o, _ := at(value, keys...).(object)
	return o
}

// byName turns a list into a map, for lists whose order has no meaning.
func byName(list []any, key string) object {
	named := object{}
	for _, item := range list {
		named[fmt.Sprint(at(item, key))] = item
	}
	return named
}

// documents returns the discovery and OpenAPI documents, reduced to what clients decide by.
func documents(t *testing.T, s *Server) map[string]any {
	all := map[string]any{}
	var order []any // kubectl resolves an ambiguous name to the first group that has it
	for _, group := range items(get(t, s, "/apis", ""), "groups") {
		name := at(group, "name").(string)
		order, all["discovery/"+name] = append(order, name), object{"listed": group, "alone": get(t, s, "/apis/"+name, "")}
		for _, version := range items(group, "versions") {
			path := at(version, "groupVersion").(string)
			all["discovery/"+path] = unordered(byName(items(get(t, s, "/apis/"+path, ""), "resources"), "name"))
		}
	}
	all["discovery/order"] = order
	order = nil
	for _, root := range []string{"/api", "/apis"} {
		for _, group := range items(get(t, s, root, "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"), "items") {
			for _, version := range items(group, "versions") {
				path := fmt.Sprint(cmp.Or(at(group, "metadata", "name"), "core"), "/", at(version, "version"))
				order, all["aggregated/"+path] = append(order, path), unordered(byName(items(version, "resources"), "resource"))
			}
		}
	}
	all["aggregated/order"] = order

	index := object{}
	for path := range entries(get(t, s, "/openapi/v3", ""), "paths") {
		index[path] = true
		if strings.HasPrefix(path, "api/") || strings.HasPrefix(path, "apis/") && strings.Count(path, "/") == 2 {
			document := get(t, s, "/openapi/v3/"+path, "")
			all["openapi/v3/"+path] = object{"paths": operations(document), "schemas": schemas(entries(document, "components", "schemas"))}
		}
	}
	v2 := get(t, s, "/openapi/v2", "")
	all["openapi/v3"], all["openapi/v2"] = index, object{"paths": operations(v2), "schemas": schemas(entries(v2, "definitions"))}
	return all
}

// unordered removes the order of each resource's verbs and subresources.
func unordered(resources object) object {
	for _, resource := range resources {
		slices.SortFunc(items(resource, "verbs"), byText)
		if list := items(resource, "subresources"); list != nil {
			resource.(object)["subresources"] = byName(list, "subresource")
		}
	}
	return resources
}

func byText(a, b any) int { return strings.Compare(text(a), text(b)) }

// operations returns for each operation on a resource its kind, its action, the patch types that
// it takes, and whether it supports dry runs and field validation.
func operations(document object) object {
	all := object{}
	for path, item := range entries(document, "paths") {
		for method, op := range item.(object) {
			if at(op, "x-kubernetes-action") == nil {
				continue
			}
			facts := object{"kind": at(op, "x-kubernetes-group-version-kind"), "action": at(op, "x-kubernetes-action")}
			for _, p := range slices.Concat(items(op, "parameters"), items(item, "parameters")) {
				if ref, ok := at(p, "$ref").(string); ok {
					p = at(document, "parameters", strings.TrimPrefix(ref, "#/parameters/"))
				}
				if name := at(p, "name"); name == "dryRun" || name == "fieldValidation" || name == "fieldManager" || name == "force" {
					facts[name.(string)] = true
				}
			}
			if method == "patch" {
				for mediaType := range entries(op, "requestBody", "content") {
					facts[mediaType] = true
				}
				for _, mediaType := range items(op, "consumes") {
					facts[mediaType.(string)] = true
				}
			}
			all[method+" "+path] = facts
		}
	}
	return all
}

// schemas returns the definitions without the descriptions of built-in types.
func schemas(definitions object) object {
	for name, schema := range definitions {
		simplify(schema.(object), strings.HasPrefix(name, "io.k8s."))
	}
	return definitions
}

func simplify(schema object, builtIn bool) {
	if builtIn {
		delete(schema, "description")
	}
	if all := items(schema, "allOf"); len(all) == 1 && at(all[0], "$ref") != nil { // a reference with siblings
		schema["$ref"] = at(all[0], "$ref")
		delete(schema, "allOf")
	}
	slices.SortFunc(items(schema, "required"), byText)
	for _, property := range entries(schema, "properties") {
		simplify(property.(object), builtIn)
	}
	for _, key := range []string{"items", "additionalProperties"} {
		if inner, ok := schema[key].(object); ok {
			simplify(inner, builtIn)
		}
	}
}

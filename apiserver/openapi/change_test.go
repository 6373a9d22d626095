package openapi

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	openapi_v2 "github.com/google/gnostic-models/openapiv2"
	"google.golang.org/protobuf/proto"
	"k8s.io/kube-openapi/pkg/handler3"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// An operator defines one kind after the other in the same group.
func TestDocumentFollowsItsGroup(t *testing.T) {
	rows := slices.DeleteFunc(registry.All(registry.Options{}), func(r *registry.Resource) bool { return r.Group != "authentication.k8s.io" })
	table := registry.NewTable(nil)
	documents := Handler(table)
	for _, row := range rows[:2] {
		before := get(documents, "/openapi/v3").Body.String()
		table.Replace(nil, []*registry.Resource{row})
		group := get(documents, "/openapi/v3/apis/authentication.k8s.io/v1").Body.String()
		if !strings.Contains(group, "/"+row.Name) || get(documents, "/openapi/v3").Body.String() == before {
			t.Errorf("%s are not published", row.Name)
		}
	}
}

// smallTable has the resources of one built-in group, and two custom resources.
func smallTable() *registry.Table {
	rows := slices.DeleteFunc(registry.All(registry.Options{}), func(r *registry.Resource) bool { return r.Group != "coordination.k8s.io" })
	for _, kind := range []string{"Gadget", "Widget"} {
		rows = append(rows, &registry.Resource{
			Group: "example.com", Version: "v1", Kind: kind, Name: strings.ToLower(kind) + "s",
			Schema: func(int) *spec.Schema { return spec.MapProperty(spec.StringProperty()) },
		})
	}
	return registry.NewTable(rows)
}

func get(h http.Handler, path string, header ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	h.ServeHTTP(w, r)
	return w
}

// The v2 document is encoded in parts. In both encodings it must equal the one built in one piece.
func TestPartsEqualTheWhole(t *testing.T) {
	table := smallTable()
	whole, _, err := describe(table.View().Rows, 2)
	if err != nil {
		t.Fatal(err)
	}
	text, err := whole.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	want, err := openapi_v2.ParseDocument(text)
	if err != nil {
		t.Fatal(err)
	}
	fromJSON, err := openapi_v2.ParseDocument(get(Handler(table), "/openapi/v2").Body.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	fromProtobuf := &openapi_v2.Document{}
	message := get(Handler(table), "/openapi/v2", "Accept", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf").Body.Bytes()
	if err := proto.Unmarshal(message, fromProtobuf); err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string]*openapi_v2.Document{"JSON": fromJSON, "protobuf": fromProtobuf} {
		slices.SortFunc(got.Definitions.AdditionalProperties, func(a, b *openapi_v2.NamedSchema) int { return strings.Compare(a.Name, b.Name) })
		slices.SortFunc(got.Paths.Path, func(a, b *openapi_v2.NamedPathItem) int { return strings.Compare(a.Name, b.Name) })
		if !proto.Equal(got, want) {
			t.Errorf("the %s differs from the whole document", name)
		}
	}
}

func TestCachingAndNegotiation(t *testing.T) {
	h := Handler(smallTable())
	var index handler3.OpenAPIV3Discovery
	if err := json.Unmarshal(get(h, "/openapi/v3").Body.Bytes(), &index); err != nil {
		t.Fatal(err)
	}
	const path, protobuf = "/openapi/v3/apis/example.com/v1", "application/com.github.proto-openapi.spec.v3.v1.0+protobuf"
	hashed, plain := index.Paths["apis/example.com/v1"].ServerRelativeURL, get(h, path)
	for i, c := range []struct {
		response      *httptest.ResponseRecorder
		code          int
		header, value string
	}{
		{plain, 200, "Cache-Control", ""},
		{get(h, hashed), 200, "Cache-Control", "public, immutable"},
		{get(Handler(smallTable()), hashed), 200, "Content-Type", "application/json"}, // another master
		{get(h, hashed, "Accept", "text/html, "+protobuf), 200, "Content-Type", protobuf},
		{get(h, path+"?hash=old"), 301, "Location", hashed},
		{get(h, path, "If-None-Match", plain.Header().Get("ETag")), 304, "Content-Type", ""},
		{get(h, path, "Accept", "text/html"), 406, "ETag", ""},
		{get(h, path+"beta1"), 404, "ETag", ""},
	} {
		if got := c.response.Header().Get(c.header); c.response.Code != c.code || got != c.value {
			t.Errorf("case %d: status %d and %s %q, want %d and %q", i, c.response.Code, c.header, got, c.code, c.value)
		}
	}
	unzip, err := gzip.NewReader(get(h, path, "Accept-Encoding", "gzip").Body)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(unzip); err != nil || !bytes.Equal(text, plain.Body.Bytes()) {
		t.Errorf("the compressed document differs from the plain one: %v", err)
	}
}

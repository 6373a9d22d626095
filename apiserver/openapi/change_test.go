package openapi

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// An operator defines one kind after the other in the same group.
func TestDocumentFollowsItsGroup(t *testing.T) {
	rows := slices.DeleteFunc(registry.All(registry.Options{}), func(r *registry.Resource) bool { return r.Group != "authentication.k8s.io" })
	table := registry.NewTable(nil)
	documents := Handler(table)
	get := func(path string) string {
		answer := httptest.NewRecorder()
		documents.ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
		return answer.Body.String()
	}
	for _, row := range rows[:2] {
		before := get("/openapi/v3")
		table.Replace(nil, []*registry.Resource{row})
		if !strings.Contains(get("/openapi/v3/apis/authentication.k8s.io/v1"), "/"+row.Name) || get("/openapi/v3") == before {
			t.Errorf("%s are not published", row.Name)
		}
	}
}

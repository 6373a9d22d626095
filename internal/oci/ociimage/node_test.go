package ociimage

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// proxied is an API server that passes each request to one node.
type proxied http.HandlerFunc

func (p proxied) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p(w, r)
	return w.Result(), r.Context().Err()
}

func node(name string, handler proxied) Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	return Node{n, &rest.Config{Host: "http://api.test", Transport: handler}}
}

func TestListShowsTheNodesThatWork(t *testing.T) {
	has := func(name, content string) proxied {
		return func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `[{"name": %q, "digest": %q, "size": 1048576}]`, name, digest.FromString(content))
		}
	}
	bubbletest.Run(t, func(t *testing.T) {
		var out strings.Builder
		err := List(t.Context(), []Node{
			node("hung", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
			node("old", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusMethodNotAllowed) }),
			node("moved", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/api", http.StatusFound) }),
			node("garbled", has("a b", "x")),
			node("b", has("app:1", "x")), node("a", has("app:1", "x")), node("c", has("app:1", "y")),
		}, map[string]Record{"app:2": {}}, &out)
		const want = `IMAGE   DIGEST         SIZE      ORIGIN     NODES
app:1   2d711642b726   1.0 MiB   pulled     a,b
app:1   a1fce4363854   1.0 MiB   pulled     c
app:2   -              -         imported   none
`
		if out.String() != want {
			t.Errorf("printed\n%swant\n%s", &out, want)
		}
		for _, want := range []string{"4 of 7 nodes", "hung: the node or its container runtime does not respond", "old: " + ErrOldNode.Error(), "(302 Found)", `garbled: the node reports the invalid image "a b"`} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %q in it", err, want)
			}
		}
	})
}

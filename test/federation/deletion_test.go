package federation

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
)

// interceptor stands between the controller or an agent and the API server of its own cluster.
type interceptor func(r *http.Request, next http.RoundTripper) (*http.Response, error)

func (c *cluster) accessThrough(intercept interceptor) federation.Cluster {
	access := c.access()
	access.API = rest.CopyConfig(access.API)
	access.API.Transport = roundTripper(func(r *http.Request) (*http.Response, error) { return intercept(r, c.config.Transport) })
	return access
}

func (w *world) restartControllerWith(intercept interceptor) {
	w.stopController()
	w.stopController = w.run(func(ctx context.Context) error { return federation.RunHub(ctx, w.hub.accessThrough(intercept), w.log) })
	time.Sleep(time.Second)
}

// freezeCache restarts the controller, and then hides all changes of a resource from its watches.
func (w *world) freezeCache(resource string) {
	var frozen atomic.Bool
	w.restartControllerWith(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		response, err := next.RoundTrip(r)
		if err == nil && r.URL.Query().Has("watch") && strings.HasSuffix(r.URL.Path, "/"+resource) {
			response.Body = freezingBody{response.Body, &frozen}
		}
		return response, err
	})
	frozen.Store(true)
}

// freezingBody discards what arrives while frozen is set.
type freezingBody struct {
	io.ReadCloser
	frozen *atomic.Bool
}

func (b freezingBody) Read(p []byte) (int, error) {
	for {
		if n, err := b.ReadCloser.Read(p); err != nil || !b.frozen.Load() {
			return n, err
		}
	}
}

func TestStaleCachesOfTheHubDeleteNothing(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		hub.apply(configMap("wanted", "1"), configMap("unwanted", "1"), placement("all", ""))
		a.await("ConfigMap", names, "kube-root-ca.crt unwanted wanted")
		before := a.read("ConfigMap/wanted", uid)

		w.freezeCache("configmaps")
		hub.patch("ConfigMap/wanted", "metadata: {labels: {app: web}}")
		hub.apply(placement("all", "objects: [{selector: {matchLabels: {app: web}}}]"))
		time.Sleep(time.Second)
		a.expect("ConfigMap/unwanted", uid, absent)
		a.expect("ConfigMap/wanted", uid, before)

		// The cache shows the namespace of a new member, but not its ClusterProfile.
		w.freezeCache("clusterprofiles")
		w.token("b")
		time.Sleep(time.Second)
		hub.expect("Namespace/xebec-member-b", "{.status.phase}", "Active")
	})
}

func TestDeletionWaitsUntilTheHubCanConfirmIt(t *testing.T) {
	type failure struct {
		suffix string // of the path
		status int
	}
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		var failing atomic.Pointer[failure]
		w.restartControllerWith(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			if f := failing.Load(); f != nil && r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, f.suffix) {
				response := httptest.NewRecorder()
				http.Error(response, "injected", f.status)
				return response.Result(), nil
			}
			return next.RoundTrip(r)
		})
		hub.apply(placement("all", ""))
		for _, f := range []failure{
			{"/placements", http.StatusInternalServerError},
			{"/clusterprofiles", http.StatusInternalServerError},
			{"/namespaces/shop", http.StatusInternalServerError},
			{"/placements.federation.xebec.io", http.StatusInternalServerError},
			{"/configmaps/settings", http.StatusInternalServerError},
			{"/configmaps/settings", http.StatusNotFound}, // as for a version that is not served
		} {
			hub.apply(configMap("settings", "1"))
			a.await("ConfigMap/settings", "{.data.key}", "1")
			failing.Store(&f)
			hub.delete("ConfigMap/settings")
			time.Sleep(time.Second)
			if a.read("ConfigMap/settings", uid) == absent {
				w.Errorf("the object was deleted although reading %s failed with %d", f.suffix, f.status)
			}
			failing.Store(nil)
			a.await("ConfigMap/settings", uid, absent)
		}
	})
}

// The agent starts with an empty cache and finds three tombstones. While its requests are on their
// way, the member's user replaces one object, and takes over another.
func TestAgentDeletesOnlyTheObjectThatItHasRead(t *testing.T) {
	simulate(t, "a", func(w *world) {
		hub, a := w.hub, w.members[0]
		hub.apply(configMap("replaced", "hub"), configMap("taken", "hub"), configMap("unchanged", "hub"), placement("all", ""))
		w.awaitStatus(`a +Ready[^\n]* 3/3 `)
		a.stopAgent()
		hub.delete("Placement/all")
		time.Sleep(time.Second)

		var deletions atomic.Int32
		access := a.accessThrough(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
			if r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/shop/configmaps/") {
				deletions.Add(1)
				time.Sleep(5 * time.Second)
			}
			return next.RoundTrip(r)
		})
		w.run(func(ctx context.Context) error { return federation.RunAgent(ctx, access, w.log) })
		time.Sleep(3 * time.Second)
		if n := deletions.Load(); n != 3 {
			w.Fatalf("the agent has sent %d deletions, want 3", n)
		}
		a.delete("ConfigMap/replaced")
		a.apply(configMap("replaced", "own"))
		a.patch("ConfigMap/taken", "metadata: {labels: null, annotations: null}")
		w.awaitStatus(`a +Ready[^\n]* 0/0 `)
		a.expect("ConfigMap", names, "kube-root-ca.crt replaced taken")
	})
}

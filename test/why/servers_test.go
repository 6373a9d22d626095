package why

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"

	"github.com/vishvananda/netns"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/internal/testing/registrytest"
	"github.com/xebec-io/xebec/test/internal/whytest"
)

var masters, nodes = []string{"master-1", "master-2", "master-3"}, []string{"node-1", "node-2"}

// serverOn returns a server, not yet started, on an address in a machine's network namespace.
func (c *cluster) serverOn(name, address string, handler http.Handler) *httptest.Server {
	inside, err := netns.GetFromPid(c.Machine(name).PID)
	c.must(err)
	defer inside.Close()
	server := &httptest.Server{Config: &http.Server{Handler: handler}}
	failed := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		err := netns.Set(inside)
		if err == nil {
			server.Listener, err = net.Listen("tcp", address)
		}
		failed <- err
	}()
	c.must(<-failed)
	c.Cleanup(server.Close)
	return server
}

// serveImages gives each node an open registry with the application, and one that asks for a
// password.
func (c *cluster) serveImages() {
	program := buildtest.Program(c.TB, ".", "app", "../node/app")
	open := registrytest.New(c.TB, ociimage.Image{Names: []string{whytest.Image}, Program: program, Path: "/app"})
	private := registrytest.New(c.TB, ociimage.Image{Names: []string{whytest.PrivateRegistry + "/private:1"}, Program: program, Path: "/app"})
	private.User, private.Password = "user", "password"
	for _, node := range nodes {
		c.serverOn(node, whytest.Registry, open).Start()
		c.serverOn(node, whytest.PrivateRegistry, private).Start()
	}
}

// serveWebhook gives each master a webhook that denies everything, and returns its CA in base64.
func (c *cluster) serveWebhook() (ca string) {
	for _, master := range masters {
		server := c.serverOn(master, whytest.Webhook, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var review admissionv1.AdmissionReview
			if err := json.NewDecoder(r.Body).Decode(&review); err != nil || review.Request == nil {
				http.Error(w, "this is no review", http.StatusBadRequest)
				return
			}
			review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Result: &metav1.Status{Message: "not on Fridays"}}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(review) // the API server reports a broken response
		}))
		server.StartTLS()
		ca = base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	}
	return ca
}

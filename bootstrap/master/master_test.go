package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// A wrong "yes" would let two masters run the controllers at once.
func TestOnlyAWithdrawnOrStoppedMasterHasExited(t *testing.T) {
	c := newCluster(t)
	exits := func(ctx context.Context) error {
		if !c.m1.Exited(ctx, "m2") {
			return errors.New("m2 counts as running")
		}
		return nil
	}
	for name, handler := range map[string]http.HandlerFunc{
		"is in service":     c.m2.serveSelf,
		"is too old to say": http.NotFound,
		"hangs":             func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"is cut short":      func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"withdrawn": true`) },
		"is another member": func(w http.ResponseWriter, _ *http.Request) { respond(w, clusterapi.Report{ID: 7, Withdrawn: true}) },
	} {
		c.m2.whileServing(handler, func() {
			if exits(t.Context()) == nil {
				t.Errorf("a master that %s counts as exited", name)
			}
		})
	}
	c.m2.api.withdrawal.endService(errStalled)
	waittest.Retry(c, exits)
	if c.m1.Exited(t.Context(), "m3") {
		t.Error("an unknown master counts as exited")
	}
	c.m2.stop()
	waittest.Retry(c, exits)
}

func TestUpgradeRoutes(t *testing.T) {
	c := newCluster(t)
	_, err := c.m1.client.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}, metav1.CreateOptions{})
	c.must(err)
	inspect := func(host string) error {
		client := &http.Client{Transport: c.m1.api.as("admin", authn.Masters).Transport}
		response, err := agent.Post(t.Context(), client, &url.URL{Scheme: "http", Host: "m1"}, host, agent.Request{Action: agent.Inspect})
		return errors.Join(err, errors.New(response.Error))
	}
	for _, m := range []*testMaster{c.m1, c.m2} { // Each agent names its own directory.
		c.fails(inspect(m.Name), filepath.Dir(m.DataDir)+" was not set up")
	}
	c.fails(inspect("n1"), "the node n1 has no address")
	c.fails(inspect("n2"), `"n2" not found`)

	c.m2.stop()
	c.fails(inspect("m2"), "connection refused")
	_, err = clusterapi.Finalize(t.Context(), c.m1.client)
	c.fails(err, "the master m2 does not respond")
	_, err = clusterapi.Apply(t.Context(), c.m1.client, clusterapi.Change{Action: "ignore", ID: c.m2.store.ID()})
	c.fails(err, `unknown action "ignore"`)
	_, err = clusterapi.Apply(t.Context(), c.m1.client, clusterapi.Change{Action: clusterapi.Remove, ID: c.m2.store.ID()})
	c.must(err)
	if active, err := clusterapi.Finalize(t.Context(), c.m1.client); err != nil || active != c.m1.format.Build.MaxFormat {
		t.Errorf("without the silent master: format %d, error %v", active, err)
	}
}

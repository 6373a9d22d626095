// Package cluster tests the controllers and the scheduler against the real API server on a store in memory, all in one process. Nodes are hollow: they
// speak to the API as a kubelet does, and run nothing.
package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/election"
	"github.com/xebec-io/xebec/scheduler"
)

// patience is for what takes a second at most, on a machine that does something else.
const patience = 2 * time.Minute

// cluster is an API server with controllers and a scheduler.
type cluster struct {
	*apitest.Server
	t   *testing.T
	ctx context.Context
}

func start(t *testing.T, configure ...func(*controllers.Config)) *cluster {
	t.Helper()
	server := apitest.Start(t)
	objects, err := metadata.NewForConfig(server.Rest)
	if err != nil {
		t.Fatal(err)
	}
	// A slow machine must not cost a leader its seat.
	timing := election.Timing{Lease: 10 * time.Minute, Renew: 5 * time.Minute, Retry: 50 * time.Millisecond}
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg := controllers.Config{Client: server, Metadata: objects, Identity: "test", Election: timing, CA: []byte("the authority"), Logger: logger}
	for _, f := range configure {
		f(&cfg)
	}
	c := &cluster{Server: server, t: t, ctx: t.Context()}
	c.run(func(ctx context.Context) error { return controllers.Run(ctx, cfg) })
	c.run(func(ctx context.Context) error {
		return scheduler.Run(ctx, scheduler.Config{Client: server, Identity: "test", Election: timing, Logger: logger})
	})
	return c
}

// run runs a part of the cluster until the test ends.
func (c *cluster) run(part func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- part(ctx) }()
	c.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("a part of the cluster ended with: %v", err)
		}
	})
	return cancel
}

// await waits until done returns true. What was seen last is printed when it never does.
func (c *cluster) await(what string, done func() (ok bool, seen any)) {
	c.t.Helper()
	var seen any
	err := wait.PollUntilContextTimeout(c.ctx, 20*time.Millisecond, patience, true, func(context.Context) (bool, error) {
		var ok bool
		ok, seen = done()
		return ok, nil
	})
	if err != nil {
		c.t.Fatalf("%s: not after %v; the last that was seen is %+v", what, patience, seen)
	}
}

// create sends a manifest to the path of a collection.
func (c *cluster) create(path, manifest string) {
	c.t.Helper()
	c.do(c.CoreV1().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml").Body([]byte(manifest)))
}

// patch sends a merge patch to the path of an object.
func (c *cluster) patch(path, patch string) {
	c.t.Helper()
	c.do(c.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(path).Body([]byte(patch)))
}

func (c *cluster) delete(path string) {
	c.t.Helper()
	c.do(c.CoreV1().RESTClient().Delete().AbsPath(path))
}

func (c *cluster) do(r *rest.Request) {
	c.t.Helper()
	if err := r.Do(c.ctx).Error(); err != nil {
		c.t.Fatalf("%s: %v", r.URL().Path, err)
	}
}

// holds waits until a collection has just the objects of these names.
func (c *cluster) holds(path string, want ...string) {
	c.t.Helper()
	c.await(fmt.Sprint(path, " holds ", want), func() (bool, any) {
		var list metav1.PartialObjectMetadataList
		body, err := c.CoreV1().RESTClient().Get().AbsPath(path).SetHeader("Accept", "application/json").DoRaw(c.ctx)
		if err := errors.Join(err, json.Unmarshal(body, &list)); err != nil {
			return false, err
		}
		var names []string
		for _, item := range list.Items {
			names = append(names, item.Name)
		}
		return slices.Equal(names, want), names
	})
}

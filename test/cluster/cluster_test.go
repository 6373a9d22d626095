// Package cluster tests the controllers and the scheduler against the real API server on an
// in-memory store, all in one process. Nodes are hollow: they talk to the API as a kubelet does, and
// run nothing. Tests that involve time or faults run on the fake clock of testing/synctest.
package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/scheduler"
)

// patience limits the wait for a condition. It allows for an overloaded machine.
const patience = 2 * time.Minute

const (
	namespacesPath     = "/api/v1/namespaces"
	nodesPath          = "/api/v1/nodes"
	claimsPath         = "/api/v1/namespaces/default/persistentvolumeclaims"
	configMapsPath     = "/api/v1/namespaces/default/configmaps"
	podsPath           = "/api/v1/namespaces/default/pods"
	secretsPath        = "/api/v1/namespaces/default/secrets"
	servicesPath       = "/api/v1/namespaces/default/services"
	appsPath           = "/apis/apps/v1/namespaces/default"
	deploymentsPath    = appsPath + "/deployments"
	statefulSetsPath   = appsPath + "/statefulsets"
	cronJobsPath       = "/apis/batch/v1/namespaces/default/cronjobs"
	jobsPath           = "/apis/batch/v1/namespaces/default/jobs"
	endpointSlicesPath = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
	budgetsPath        = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
)

func TestMain(m *testing.M) {
	// The second default handler rate-limits errors. It keeps the time of the last one in a global
	// variable, and would sleep for years when a fake clock starts before that time.
	utilruntime.ErrorHandlers = utilruntime.ErrorHandlers[:1]
	klog.SetLogger(logr.Discard()) // client-go logs each injected fault
	debug.SetGCPercent(400)        // the heap is small, and a fifth of the time went into collecting it
	m.Run()
}

// cluster is an API server with controllers and a scheduler.
type cluster struct {
	*apitest.Server
	t      *testing.T
	ctx    context.Context
	master *master

	mu      sync.Mutex
	running map[string]*corev1.Pod // StatefulSet pods that a hollow kubelet runs, by namespace/name
}

// master runs the controllers and the scheduler, and reaches the API server through a link.
type master struct {
	*link
	start func()
	stop  func() // returns when both have ended and released their leases
}

// A slow machine must not cost a leader its lease.
var patientElection = election.Timing{Lease: 10 * time.Minute, Renew: 5 * time.Minute, Retry: time.Minute}

// start runs a cluster with one master until the test ends.
func start(t *testing.T, configure ...func(*controllers.Config)) *cluster {
	t.Helper()
	c := startAPI(t)
	c.master = c.newMaster("test", patientElection, t.Output(), configure...)
	c.master.start()
	return c
}

// simulate runs test with a cluster on a fake clock, which advances only while all goroutines are
// blocked. Sleeping in the test therefore lets the controllers finish all work that is due.
func simulate(t *testing.T, test func(*testing.T, *cluster)) {
	bubbletest.Run(t, func(t *testing.T) {
		c := start(t)
		time.Sleep(time.Second)
		test(t, c)
	})
}

func startAPI(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Server: apitest.Start(t), t: t, ctx: t.Context(), running: map[string]*corev1.Pod{}}
	c.await("the namespaces for leases", func() (bool, any) {
		return c.get("/api/v1/namespaces/kube-system") != nil && c.get("/api/v1/namespaces/kube-node-lease") != nil, nil
	})
	return c
}

func (c *cluster) newMaster(name string, timing election.Timing, log io.Writer, configure ...func(*controllers.Config)) *master {
	m := &master{link: newLink(asComponent{c.Handler()})}
	as := func(userAgent string) *rest.Config {
		config := rest.CopyConfig(c.Rest)
		config.Transport, config.UserAgent = m.link, userAgent
		return config
	}
	logger := slog.New(slog.NewTextHandler(log, nil)).With("master", name)
	cfg := controllers.Config{
		Client:   kubernetes.NewForConfigOrDie(as("kube-controller-manager")),
		Metadata: metadata.NewForConfigOrDie(as("kube-controller-manager")),
		REST:     as("kube-controller-manager"),
		Identity: name, Election: timing, CA: []byte("the authority"), Logger: logger,
	}
	for _, f := range configure {
		f(&cfg)
	}
	scheduling := scheduler.Config{Client: kubernetes.NewForConfigOrDie(as("kube-scheduler")), Identity: name, Election: timing, Raft: cfg.Raft, Shared: cfg.Shared, Logger: logger}
	m.start = func() {
		m.stop = c.run(func(ctx context.Context) error {
			var both errgroup.Group
			both.Go(func() error { return controllers.Run(ctx, cfg) })
			both.Go(func() error { return scheduler.Run(ctx, scheduling) })
			return both.Wait()
		})
	}
	return m
}

// asComponent sends each request as the user that its user agent stands for, so that the controllers
// and the scheduler have the permissions that they have on a master.
type asComponent struct{ api http.Handler }

func (a asComponent) RoundTrip(r *http.Request) (*http.Response, error) {
	user := &authn.User{Name: "system:" + r.UserAgent(), Groups: []string{authn.Authenticated}}
	return client.InProcess(a.api, user).Transport.RoundTrip(r)
}

// run runs a part of the cluster until stop is called or the test ends.
func (c *cluster) run(part func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- part(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("a part of the cluster ended with: %v", err)
		}
	})
	c.t.Cleanup(stop)
	return stop
}

// await waits until done returns true. On timeout it prints the last value of seen.
func (c *cluster) await(what string, done func() (ok bool, seen any)) {
	c.t.Helper()
	var seen any
	err := wait.PollUntilContextTimeout(c.ctx, 100*time.Millisecond, patience, true, func(context.Context) (bool, error) {
		var ok bool
		ok, seen = done()
		return ok, nil
	})
	if err != nil {
		c.t.Fatalf("%s: not reached after %v; last seen: %+v", what, patience, seen)
	}
}

// workload returns the manifest of a Deployment, ReplicaSet, StatefulSet or DaemonSet whose pods
// have the label app=name. spec and podSpec are further fields, each followed by a comma.
func workload(name, spec, podSpec string) string {
	return fmt.Sprintf(`
metadata: {name: %[1]s}
spec: {%[2]s selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {%[3]s containers: [{name: c, image: i}]}}}`, name, spec, podSpec)
}

// barePod returns the manifest of a pod that is bound to a node.
func barePod(name, node, podSpec string) string {
	return fmt.Sprintf("metadata: {name: %s}\nspec: {nodeName: %s, %s containers: [{name: c, image: i}]}", name, node, podSpec)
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

func (c *cluster) deleteWith(path string, policy metav1.DeletionPropagation) {
	c.t.Helper()
	c.do(c.CoreV1().RESTClient().Delete().AbsPath(path).Param("propagationPolicy", string(policy)))
}

// get returns the object or list at path, or nil if there is none.
func (c *cluster) get(path string) *unstructured.Unstructured {
	c.t.Helper()
	body, err := c.CoreV1().RESTClient().Get().RequestURI(path).SetHeader("Accept", "application/json").DoRaw(c.ctx)
	if apierrors.IsNotFound(err) {
		return nil
	}
	obj := &unstructured.Unstructured{}
	if err := errors.Join(err, json.Unmarshal(body, &obj.Object)); err != nil {
		c.t.Fatalf("get %s: %v", path, err)
	}
	return obj
}

// field returns a field of the object at path, such as "status.phase", as text. It is empty if the
// object or the field does not exist.
func (c *cluster) field(path, field string) string {
	c.t.Helper()
	if obj := c.get(path); obj != nil {
		if value, found, _ := unstructured.NestedFieldNoCopy(obj.Object, strings.Split(field, ".")...); found {
			return fmt.Sprint(value)
		}
	}
	return ""
}

// expect checks a field now.
func (c *cluster) expect(path, field, want string) {
	c.t.Helper()
	if got := c.field(path, field); got != want {
		c.t.Errorf("%s: %s is %q, want %q", path, field, got, want)
	}
}

// uid returns the UID of the object at path. It is empty if that is gone or being deleted.
func (c *cluster) uid(path string) string {
	c.t.Helper()
	if obj := c.get(path); obj != nil && obj.GetDeletionTimestamp() == nil {
		return string(obj.GetUID())
	}
	return ""
}

// hasEvent reports whether the default namespace has an event with this reason.
func (c *cluster) hasEvent(reason string) bool {
	c.t.Helper()
	return len(c.names("/api/v1/namespaces/default/events?fieldSelector=reason="+reason)) > 0
}

// list returns the objects in a collection.
func (c *cluster) list(path string) (objects []*unstructured.Unstructured) {
	c.t.Helper()
	items, _ := c.get(path).Object["items"].([]any)
	for _, item := range items {
		objects = append(objects, &unstructured.Unstructured{Object: item.(map[string]any)})
	}
	return objects
}

// names returns the names of the objects in a collection.
func (c *cluster) names(path string) (names []string) {
	c.t.Helper()
	for _, obj := range c.list(path) {
		names = append(names, obj.GetName())
	}
	return names
}

func (c *cluster) do(r *rest.Request) {
	c.t.Helper()
	if err := r.Do(c.ctx).Error(); err != nil {
		c.t.Fatalf("%s: %v", r.URL().Path, err)
	}
}

// holds waits until a collection has exactly the objects with these names.
func (c *cluster) holds(path string, want ...string) {
	c.t.Helper()
	c.await(fmt.Sprint(path, " holds ", want), func() (bool, any) {
		names := c.names(path)
		return slices.Equal(names, want), names
	})
}

package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// cluster is an API server without controllers. The tests play the binder and the scheduler.
type cluster struct {
	*testing.T
	api    *apitest.Server
	config *rest.Config
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{T: t, api: apitest.Start(t)}
	c.config = c.api.HTTP(t)
	for name, mode := range map[string]storagev1.VolumeBindingMode{"wait": storagev1.VolumeBindingWaitForFirstConsumer, "now": storagev1.VolumeBindingImmediate} {
		class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Provisioner: driver.Name, VolumeBindingMode: &mode, AllowVolumeExpansion: new(true)}
		_, err := c.api.StorageV1().StorageClasses().Create(t.Context(), class, metav1.CreateOptions{})
		c.must(err)
	}
	return c
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// as returns the identity of a node's driver. Its group passes RBAC, but not admission.
func (c *cluster) as(node string) *rest.Config {
	api := rest.CopyConfig(c.config)
	api.Impersonate = rest.ImpersonationConfig{
		UserName: "system:serviceaccount:kube-system:xebec-volumes", Groups: []string{"system:masters"},
		Extra: map[string][]string{"authentication.kubernetes.io/node-name": {node}},
	}
	return api
}

// node is a driver with a sidecar that can be restarted.
type node struct {
	*cluster
	config Config
	pool   *pool.Pool
	stop   func()
	// intercept replaces the sidecar's requests, if it is set.
	intercept atomic.Pointer[func(*http.Request, http.RoundTripper) (*http.Response, error)]
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func (c *cluster) addNode(name string) *node {
	_, err := c.api.CoreV1().Nodes().Create(c.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	c.must(err)
	n := &node{cluster: c}
	n.pool, err = pool.Open(c.TempDir())
	c.must(err)
	c.Cleanup(n.pool.Close)
	log := slog.New(slog.DiscardHandler)
	d, err := driver.New(name, n.pool, log)
	c.must(err)
	api := c.as(name)
	api.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if f := n.intercept.Load(); f != nil {
				return (*f)(r, next)
			}
			return next.RoundTrip(r)
		})
	})
	n.config = Config{API: api, Driver: d, Pool: n.pool, Node: name, Namespace: "kube-system", Dir: c.TempDir(), Logger: log}
	n.start()
	return n
}

func (n *node) start() {
	ctx, cancel := context.WithCancel(n.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, n.config); err != nil {
			n.Error(err)
		}
	})
	n.stop = func() { cancel(); running.Wait() }
	n.Cleanup(n.stop)
}

// failVolumeCreation makes the creation of PersistentVolumes fail, after or without taking effect.
func (n *node) failVolumeCreation(effective bool) {
	n.intercept.Store(new(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if r.Method != http.MethodPost || !strings.HasSuffix(r.URL.Path, "/persistentvolumes") {
			return next.RoundTrip(r)
		}
		if effective {
			if response, err := next.RoundTrip(r); err == nil {
				response.Body.Close()
			}
		}
		return nil, errors.New("connection lost")
	}))
}

func (n *node) awaitPool(volumes, intents int) {
	n.Helper()
	waittest.Retry(n, func(context.Context) error {
		v, err := pool.List(n.pool.Dir(), pool.Volumes)
		i, _ := os.ReadDir(n.config.Dir)
		if len(v) != volumes || len(i) != intents {
			return fmt.Errorf("%s has %d volumes and %d intents, want %d and %d", n.config.Node, len(v), len(i), volumes, intents)
		}
		return err
	})
}

func (c *cluster) claim(name, class, node, size string, change ...func(*corev1.PersistentVolumeClaim)) *corev1.PersistentVolumeClaim {
	claim := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{storagehelpers.AnnStorageProvisioner: driver.Name}},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}},
		},
	}
	if node != "" {
		claim.Annotations[storagehelpers.AnnSelectedNode] = node
	}
	for _, f := range change {
		f(claim)
	}
	claim, err := c.api.CoreV1().PersistentVolumeClaims("default").Create(c.Context(), claim, metav1.CreateOptions{})
	c.must(err)
	return claim
}

func (c *cluster) awaitClaim(name string, want func(*corev1.PersistentVolumeClaim) bool) {
	c.Helper()
	waittest.Retry(c, func(ctx context.Context) error {
		claim, err := c.api.CoreV1().PersistentVolumeClaims("default").Get(ctx, name, metav1.GetOptions{})
		if err == nil && !want(claim) {
			return fmt.Errorf("the claim is %+v", claim)
		}
		return err
	})
}

func (c *cluster) updateClaim(name string, change func(*corev1.PersistentVolumeClaim)) (claim *corev1.PersistentVolumeClaim) {
	claims := c.api.CoreV1().PersistentVolumeClaims("default")
	c.must(retry.RetryOnConflict(retry.DefaultBackoff, func() (err error) {
		if claim, err = claims.Get(c.Context(), name, metav1.GetOptions{}); err == nil {
			change(claim)
			claim, err = claims.Update(c.Context(), claim, metav1.UpdateOptions{})
		}
		return err
	}))
	return claim
}

func (c *cluster) deleteClaim(name string) {
	c.must(c.api.CoreV1().PersistentVolumeClaims("default").Delete(c.Context(), name, metav1.DeleteOptions{}))
	c.updateClaim(name, func(claim *corev1.PersistentVolumeClaim) { claim.Finalizers = nil })
}

func (c *cluster) awaitVolume(claim *corev1.PersistentVolumeClaim) (pv *corev1.PersistentVolume) {
	c.Helper()
	waittest.Retry(c, func(ctx context.Context) (err error) {
		pv, err = c.api.CoreV1().PersistentVolumes().Get(ctx, VolumeName(claim.UID), metav1.GetOptions{})
		return err
	})
	return pv
}

func (c *cluster) bind(claim *corev1.PersistentVolumeClaim) {
	pv := c.awaitVolume(claim)
	claim = c.updateClaim(claim.Name, func(claim *corev1.PersistentVolumeClaim) { claim.Spec.VolumeName = pv.Name })
	claim.Status.Phase, claim.Status.Capacity = corev1.ClaimBound, pv.Spec.Capacity
	_, err := c.api.CoreV1().PersistentVolumeClaims("default").UpdateStatus(c.Context(), claim, metav1.UpdateOptions{})
	c.must(err)
}

func (c *cluster) awaitWarning(text string) {
	c.Helper()
	waittest.Retry(c, func(ctx context.Context) error {
		events, err := c.api.CoreV1().Events("").List(ctx, metav1.ListOptions{})
		if err == nil && !slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return e.Type == "Warning" && strings.Contains(e.Message, text) }) {
			return fmt.Errorf("no warning with %q among %v", text, events.Items)
		}
		return err
	})
}

func TestProvisionExpandAndDelete(t *testing.T) {
	c := newCluster(t)
	a, b := c.addNode("a"), c.addNode("b")
	claim := c.claim("data", "wait", "b", "1Mi")
	c.bind(claim)
	a.awaitPool(0, 0)
	b.awaitPool(1, 0)

	resize := func(size string) {
		c.updateClaim("data", func(claim *corev1.PersistentVolumeClaim) {
			claim.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(size)
		})
	}
	resize("1Ei")
	c.awaitWarning("ask for less")
	resize("2Mi")
	c.awaitClaim("data", func(claim *corev1.PersistentVolumeClaim) bool {
		return claim.Status.Capacity.Storage().String() == "2Mi" && len(claim.Status.Conditions)+len(claim.Status.AllocatedResourceStatuses) == 0
	})

	// The volume is deleted before it is released, which must not leak its data.
	volumes, pv := c.api.CoreV1().PersistentVolumes(), c.awaitVolume(claim)
	pv.Finalizers = []string{storagehelpers.PVDeletionProtectionFinalizer}
	_, err := volumes.Update(t.Context(), pv, metav1.UpdateOptions{})
	c.must(errors.Join(err, volumes.Delete(t.Context(), pv.Name, metav1.DeleteOptions{})))
	pv = c.awaitVolume(claim)
	pv.Status.Phase = corev1.VolumeReleased
	_, err = volumes.UpdateStatus(t.Context(), pv, metav1.UpdateOptions{})
	c.must(err)
	waittest.Retry(c, func(ctx context.Context) error {
		if _, err := volumes.Get(ctx, pv.Name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("the volume is still there: %v", err)
		}
		return nil
	})
	b.awaitPool(0, 0)
}

func TestOneNodeTakesAnImmediateClaim(t *testing.T) {
	c := newCluster(t)
	nodes := []*node{c.addNode("a"), c.addNode("b"), c.addNode("c")}
	id, _ := idOf(c.awaitVolume(c.claim("data", "now", "", "1Mi")))
	for _, n := range nodes {
		if n.config.Node == id.Node {
			n.awaitPool(1, 0)
		} else {
			n.awaitPool(0, 0)
		}
	}
	c.claim("huge", "now", "", "1Ei")
	c.awaitWarning("the claim asks for 1Ei")
}

func TestFullNodeGivesTheClaimBack(t *testing.T) {
	c := newCluster(t)
	a := c.addNode("a")
	c.claim("data", "wait", "a", "1Ei")
	c.awaitWarning("node a: not enough free space")
	c.awaitClaim("data", func(claim *corev1.PersistentVolumeClaim) bool {
		return claim.Annotations[storagehelpers.AnnSelectedNode] == ""
	})
	c.deleteClaim("data")
	a.stop()
	a.start()
	a.awaitPool(0, 0)
}

func TestCloneMovesToTheNodeOfItsSource(t *testing.T) {
	c := newCluster(t)
	a, b := c.addNode("a"), c.addNode("b")
	c.bind(c.claim("source", "wait", "a", "1Mi"))
	c.bind(c.claim("clone", "wait", "b", "1Mi", func(claim *corev1.PersistentVolumeClaim) {
		claim.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "source"}
	}))
	a.awaitPool(2, 0)
	b.awaitPool(0, 0)
}

func TestCrashBeforeThePersistentVolumeLeaksNothing(t *testing.T) {
	c := newCluster(t)
	a := c.addNode("a")
	a.failVolumeCreation(false)
	c.claim("data", "wait", "a", "1Mi")
	a.awaitPool(1, 1)
	a.stop()
	c.deleteClaim("data")
	a.start()
	a.awaitPool(0, 0)
}

func TestLostResponseLosesNoVolume(t *testing.T) {
	c := newCluster(t)
	a := c.addNode("a")
	a.failVolumeCreation(true)
	c.bind(c.claim("data", "wait", "a", "1Mi"))
	a.stop()
	c.deleteClaim("data")
	a.start()
	a.awaitPool(1, 0)
}

func TestCapacityFollowsClasses(t *testing.T) {
	c := newCluster(t)
	c.addNode("a")
	awaitClasses := func(want ...string) {
		t.Helper()
		waittest.Retry(c, func(ctx context.Context) error {
			list, err := c.api.StorageV1().CSIStorageCapacities("kube-system").List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			var got []string
			for _, capacity := range list.Items {
				if capacity.Capacity.Sign() > 0 && capacity.NodeTopology.MatchLabels[driver.TopologyKey] == "a" {
					got = append(got, capacity.StorageClassName)
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("capacity is reported for %v", got)
			}
			return nil
		})
	}
	awaitClasses("now", "wait")
	c.must(c.api.StorageV1().StorageClasses().Delete(t.Context(), "now", metav1.DeleteOptions{}))
	c.must(c.api.StorageV1().CSIStorageCapacities("kube-system").DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	awaitClasses("wait")
}

func TestReclaimSteps(t *testing.T) {
	for _, tc := range []struct {
		policy                        corev1.PersistentVolumeReclaimPolicy
		phase                         corev1.PersistentVolumePhase
		protected, terminating, owned bool
		want                          reclaimStep
	}{
		{"Delete", "Bound", true, false, true, keep},
		{"Delete", "Bound", true, true, true, keep},
		{"Delete", "Bound", false, false, true, addFinalizer},
		{"Delete", "Released", true, false, true, deleteObject},
		{"Delete", "Released", true, true, true, deleteData},
		{"Delete", "Released", false, true, true, keep},
		{"Retain", "Released", true, true, true, removeFinalizer},
		{"Retain", "Released", false, false, true, keep},
		// An administrator has cleared the claim to use the volume again.
		{"Delete", "Released", true, false, false, keep},
		{"Delete", "Available", true, true, false, removeFinalizer},
	} {
		pv := &corev1.PersistentVolume{}
		pv.Annotations = map[string]string{storagehelpers.AnnDynamicallyProvisioned: driver.Name}
		pv.Spec.PersistentVolumeReclaimPolicy, pv.Status.Phase = tc.policy, tc.phase
		if tc.protected {
			pv.Finalizers = []string{storagehelpers.PVDeletionProtectionFinalizer}
		}
		if tc.terminating {
			pv.DeletionTimestamp = &metav1.Time{}
		}
		if tc.owned {
			pv.Spec.ClaimRef = &corev1.ObjectReference{UID: "uid"}
		}
		if got := nextReclaimStep(pv); got != tc.want {
			t.Errorf("%+v: got step %d", tc, got)
		}
	}
}

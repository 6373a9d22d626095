// Package sidecar connects the built-in CSI driver to the Kubernetes API. It does for one node what
// the standard external provisioner, resizer and snapshotter do, by the same protocols.
//
// One node is responsible for each object, so there is no leader election:
//
//   - for a new claim, the node in its selected-node annotation;
//   - for a local volume or snapshot, the node in its handle;
//   - for an NFS volume, the node that created it. The others take over after some minutes, which is
//     safe because all steps can be repeated.
//
// Watches only say which objects to look at. Every decision is made on the server's current object,
// and every write is conditional on that version.
//
// # Example
//
// Provisioning changes both the disk and the API, so it records an intent first. For a claim with
// the UID u, a node (1) writes the intent u, (2) creates the local volume pvc-u, (3) creates the
// PersistentVolume pvc-u, and (4) removes the intent. If the process dies, the next one finds:
//
//	intent   claim     PersistentVolume   and then
//	yes      pending   none               repeats the steps, with the volume if that exists
//	yes      deleted   none               deletes the volume, then the intent
//	yes      any       for this volume    removes the intent
//	no       deleted   none               keeps the volume, which may have been retained
package sidecar

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	snapshotclient "github.com/kubernetes-csi/external-snapshotter/client/v8/clientset/versioned/typed/volumesnapshot/v1"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
)

const (
	requestTimeout = 30 * time.Second
	// copyTimeout bounds the creation of a volume or snapshot, and so the time that a source is frozen.
	copyTimeout = time.Hour
	workers     = 8
)

// Config is what a sidecar needs.
type Config struct {
	API       *rest.Config
	Driver    csi.ControllerServer
	Pool      *pool.Pool // the driver's
	Node      string
	Namespace string // of the CSIStorageCapacity objects
	Dir       string // for the claims that are being provisioned
	Logger    *slog.Logger
}

type sidecar struct {
	Config
	clients
	watches clients // without a timeout
	events  record.EventRecorder
	intents intents

	claims   *reconcile.Loop[cache.ObjectName]
	volumes  *reconcile.Loop[string]
	contents *reconcile.Loop[string]
	capacity *capacityReporter
}

type clients struct {
	k         kubernetes.Interface
	snapshots snapshotclient.SnapshotV1Interface
}

func newClients(base *rest.Config, timeout time.Duration) (c clients, err error) {
	config := rest.CopyConfig(base)
	config.Timeout, config.QPS = timeout, -1 // The workers bound the requests.
	config.ContentType, config.AcceptContentTypes = runtime.ContentTypeJSON, ""
	if c.snapshots, err = snapshotclient.NewForConfig(config); err != nil {
		return c, err
	}
	config.ContentType = runtime.ContentTypeProtobuf
	c.k, err = kubernetes.NewForConfig(config)
	return c, err
}

// Run works until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	s := &sidecar{Config: cfg, intents: intents(cfg.Dir)}
	var err, watchErr error
	s.clients, err = newClients(cfg.API, requestTimeout)
	s.watches, watchErr = newClients(cfg.API, 0)
	if err := errors.Join(err, watchErr); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	broadcaster := eventsink.Start(ctx, s.k)
	s.events = broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: driver.Name, Host: cfg.Node})

	loops := reconcile.Config{Logger: cfg.Logger, Lifetime: ctx}
	s.claims = reconcile.NewLoop(loops, "claims", workers, s.syncClaim)
	s.volumes = reconcile.NewLoop(loops, "volumes", workers, s.syncVolume)
	s.contents = reconcile.NewLoop(loops, "snapshots", workers, s.syncContent)
	if s.capacity, err = newCapacityReporter(s, loops); err != nil {
		return err
	}
	core := s.watches.k.CoreV1().RESTClient()
	for _, run := range []func(context.Context) error{
		s.claims.Run, s.volumes.Run, s.contents.Run, s.capacity.run, s.watchContents, s.reviewIntents, s.Pool.GuardHeadroom,
		func(ctx context.Context) error { return follow(ctx, core, "persistentvolumeclaims", s.claimChanged) },
		func(ctx context.Context) error { return follow(ctx, core, "persistentvolumes", s.volumeChanged) },
	} {
		group.Go(func() error { return run(ctx) })
	}
	return group.Wait()
}

// standbyDelay is how long a node leaves an object to the node that is first in line for it.
func standbyDelay() time.Duration { return time.Minute + rand.N(4*time.Minute) }

func (s *sidecar) syncClaim(ctx context.Context, key cache.ObjectName) error {
	claim, err := s.k.CoreV1().PersistentVolumeClaims(key.Namespace).Get(ctx, key.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		claim = nil
	} else if err != nil {
		return err
	}
	switch {
	case claim == nil:
	case awaitsVolume(claim):
		err = s.warn(claim, "ProvisioningFailed", s.provision(ctx, claim))
	case awaitsExpansion(claim):
		err = s.warn(claim, "VolumeResizeFailed", s.expand(ctx, claim))
	}
	return errors.Join(err, s.settleIntents(ctx, key, claim))
}

// warn reports err as an event, unless it only means that another writer was faster, and returns it.
func (s *sidecar) warn(object runtime.Object, reason string, err error) error {
	if err != nil && !apierrors.IsConflict(err) && !errors.Is(err, reconcile.ErrStale) && !errors.Is(err, context.Canceled) {
		s.events.Event(object, corev1.EventTypeWarning, reason, err.Error())
	}
	return err
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

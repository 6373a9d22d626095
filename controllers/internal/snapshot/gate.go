package snapshot

import (
	"context"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	snapshotclient "github.com/kubernetes-csi/external-snapshotter/client/v8/clientset/versioned/typed/volumesnapshot/v1"
	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// The controller acts only on CRDs with this label. Without it they belong to a snapshot controller
// that the user installed.
const ownerLabel, owner = "app.kubernetes.io/managed-by", "xebec"

const (
	snapshotsResource = "volumesnapshots"
	contentsResource  = "volumesnapshotcontents"
	classesResource   = "volumesnapshotclasses"
)

// Gate runs the controller while the snapshot CRDs exist and are Xebec's.
type Gate struct {
	cfg         reconcile.Config
	client      *snapshotclient.SnapshotV1Client
	definitions cache.SharedIndexInformer
	changed     chan struct{} // has a value if definitions changed since it was last read
}

// New returns a gate that reaches the API server by config.
func New(cfg reconcile.Config, config *rest.Config) (*Gate, error) {
	objects, err := metadata.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	config = rest.CopyConfig(config)
	config.ContentType, config.AcceptContentTypes = runtime.ContentTypeJSON, runtime.ContentTypeJSON // custom resources have no protobuf
	client, err := snapshotclient.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	// Shared informers start right after this call, so the controller cannot ask for them later.
	cfg.Informers.Core().V1().PersistentVolumeClaims().Informer()
	cfg.Informers.Core().V1().PersistentVolumes().Informer()
	crds := schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	g := &Gate{
		cfg: cfg, client: client, changed: make(chan struct{}, 1),
		definitions: metadatainformer.NewFilteredMetadataInformer(objects, crds, "", 0, nil, nil).Informer(),
	}
	return g, g.definitions.SetTransform(func(obj any) (any, error) {
		if crd, ok := obj.(*metav1.PartialObjectMetadata); ok {
			crd.Annotations, crd.ManagedFields = nil, nil // kubectl keeps a copy of the schema in an annotation
		}
		return obj, nil
	})
}

// Run works until ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	_, err := informer.Watch(ctx, g.definitions, func(_, _ *metav1.PartialObjectMetadata) {
		select {
		case g.changed <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	group.Go(func() error { g.definitions.RunWithContext(ctx); return nil })
	group.Go(func() error {
		for g.await(ctx, func(n census) bool { return n.own == 3 }) {
			if err := g.runController(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	return group.Wait()
}

// runController runs the controller until a CRD loses its label or all are gone. A CRD that is
// being deleted waits for the finalizers of its objects, so the first one to go does not stop it.
func (g *Gate) runController(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cfg := g.cfg
	cfg.Lifetime = ctx
	c, err := newController(cfg, g.client)
	if err != nil {
		if ctx.Err() != nil {
			return nil // informers that have stopped refuse new handlers
		}
		return err
	}
	cfg.Logger.Info("snapshot controller started")
	var group errgroup.Group
	group.Go(func() error { defer stop(); return c.run(ctx) })
	if g.await(ctx, func(n census) bool { return n.foreign > 0 || n.own == 0 }) {
		cfg.Logger.Info("snapshot controller stopped: its CRDs are gone or lack the label", "label", ownerLabel+"="+owner)
	}
	stop()
	return group.Wait()
}

// census counts the snapshot CRDs that exist with and without the label.
type census struct{ own, foreign int }

// await waits until the CRDs meet a condition. It returns false if ctx ends first.
func (g *Gate) await(ctx context.Context, condition func(census) bool) bool {
	for ctx.Err() == nil {
		var n census
		for _, resource := range []string{snapshotsResource, contentsResource, classesResource} {
			switch crd := lookup[metav1.PartialObjectMetadata](g.definitions, "", resource+"."+snapshotv1.GroupName); {
			case crd == nil:
			case crd.Labels[ownerLabel] == owner:
				n.own++
			default:
				n.foreign++
			}
		}
		if condition(n) {
			return true
		}
		select {
		case <-ctx.Done():
		case <-g.changed:
		}
	}
	return false
}

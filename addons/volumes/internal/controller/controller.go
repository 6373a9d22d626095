// Package controller backs up, restores and moves the built-in volumes, and keeps their standby
// copies. It runs on one elected master, and drives the nodes by package transfer.
//
// There is a loop for each resource of package volumeapi, and one for claims, which only creates
// those resources. All state is in the API, on the target or beside the volumes, so the next leader
// continues after a kill at any point.
//
// The controller deletes no volume itself. It hands one over as a released PersistentVolume, which the
// node reclaims when it can, or which waits for an administrator if its policy is Retain.
package controller

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	requestTimeout = 30 * time.Second
	workers        = 16
)

// Config configures one master's part.
type Config struct {
	// API is an in-process client of [volumeid.ControllerUser] with all permissions.
	API *rest.Config
	// Target is nil if the master has none.
	Target     *backup.BoundedTarget
	Name       string
	Candidates election.Candidates // may be nil
	Alone      func() bool         // see election.Config
	Logger     *slog.Logger
}

type (
	key      = cache.ObjectName
	metaOnly = metav1.PartialObjectMetadata
)

// controller is one term of the leader.
type controller struct {
	Config
	volumeapi.Clients
	k       kubernetes.Interface
	drivers *transfer.Client
	events  record.EventRecorder
	jobs    jobs

	// Only the loop for claims reads caches. The others read the server's current objects.
	cachedClaims, cachedVolumes, cachedClasses cache.SharedIndexInformer
	claims, backups, moves, standbys           *reconcile.Loop[key]
}

// Run works until ctx ends. A cluster has no election before it has a claim.
func Run(ctx context.Context, cfg Config) error {
	k, err := kubernetes.NewForConfig(cfg.API)
	objects, objectsErr := metadata.NewForConfig(cfg.API)
	if err := errors.Join(err, objectsErr); err != nil {
		return err
	}
	if err := awaitFirstUse(ctx, objects); err != nil || ctx.Err() != nil {
		return err
	}
	return election.Run(ctx, election.Config{Client: k, Name: "xebec-volumes", Identity: cfg.Name, Candidates: cfg.Candidates, Alone: cfg.Alone, Logger: cfg.Logger},
		func(ctx context.Context) error { return lead(ctx, cfg, k, objects) })
}

func awaitFirstUse(ctx context.Context, objects metadata.Interface) error {
	factory := metadatainformer.NewSharedInformerFactory(objects, 0)
	defer factory.Shutdown()
	ctx, used := context.WithCancel(ctx)
	defer used()
	sources := []informers.GenericInformer{factory.ForResource(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"))}
	for _, kind := range []string{volumeapi.BackupKind, volumeapi.MoveKind, volumeapi.StandbyKind} {
		sources = append(sources, factory.ForResource(volumeapi.Resource(kind)))
	}
	for _, source := range sources {
		if _, err := informer.Watch(ctx, source.Informer(), func(_, _ *metaOnly) { used() }); err != nil {
			return err
		}
	}
	factory.Start(ctx.Done())
	<-ctx.Done()
	return nil
}

func lead(ctx context.Context, cfg Config, watcher kubernetes.Interface, objects metadata.Interface) error {
	bounded := rest.CopyConfig(cfg.API)
	bounded.Timeout = requestTimeout
	k, err := kubernetes.NewForConfig(bounded)
	drivers, driversErr := transfer.NewClient(cfg.API)
	if err := errors.Join(err, driversErr); err != nil {
		return err
	}
	typed := informers.NewSharedInformerFactoryWithOptions(watcher, 0, informers.WithTransform(informer.Trim))
	custom := metadatainformer.NewSharedInformerFactoryWithOptions(objects, 0, metadatainformer.WithTransform(informer.Trim))
	defer custom.Shutdown()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := &controller{
		Config: cfg, Clients: volumeapi.NewClients(k), k: k, drivers: drivers, jobs: jobs{taken: map[string]int{}},
		events:        eventsink.Start(ctx, k).NewRecorder(scheme.Scheme, corev1.EventSource{Component: volumeid.Driver}),
		cachedClaims:  typed.Core().V1().PersistentVolumeClaims().Informer(),
		cachedVolumes: typed.Core().V1().PersistentVolumes().Informer(),
		cachedClasses: typed.Storage().V1().StorageClasses().Informer(),
	}
	loops := reconcile.Config{Logger: cfg.Logger, Lifetime: ctx}
	c.claims = reconcile.NewLoop(loops, "volume-policies", workers, c.syncClaim)
	c.backups = reconcile.NewLoop(loops, "volume-backups", workers, c.syncBackup)
	c.moves = reconcile.NewLoop(loops, "volume-moves", workers, c.syncMove)
	c.standbys = reconcile.NewLoop(loops, "volume-standbys", workers, c.syncStandby)
	if err := c.watch(custom); err != nil {
		return err
	}
	defer informer.Start(ctx, typed)()
	custom.Start(ctx.Done())
	var running component.Group
	for _, loop := range []*reconcile.Loop[key]{c.claims, c.backups, c.moves, c.standbys} {
		loop.StuckAfter(jobTimeout + time.Hour)
		running.Go(func() error { return loop.Run(ctx) })
	}
	return running.Wait()
}

func (c *controller) watch(custom metadatainformer.SharedInformerFactory) error {
	standbys := custom.ForResource(volumeapi.Resource(volumeapi.StandbyKind)).Informer()
	claimChanged := func(namespace, name string) {
		if c.claims.Add(key{Namespace: namespace, Name: name}); informer.Get[metaOnly](standbys, namespace, name) != nil {
			c.standbys.Add(key{Namespace: namespace, Name: name})
		}
	}
	// A change of the status alone is the controller's own, and must not cut a back-off short.
	follow := func(loop *reconcile.Loop[key], kind string) error {
		return reconcile.Watch(loop, custom.ForResource(volumeapi.Resource(kind)).Informer(), func(old, new *metaOnly) {
			switch {
			case new == nil:
				if c.jobs.cancel(old.UID); kind == volumeapi.StandbyKind {
					c.claims.Add(cache.MetaObjectToName(old))
				}
			case old != nil && !old.DeletionTimestamp.Equal(new.DeletionTimestamp):
				c.jobs.cancel(new.UID)
				fallthrough
			case old == nil, !maps.Equal(old.Annotations, new.Annotations):
				loop.Add(cache.MetaObjectToName(new))
			}
		})
	}
	return errors.Join(
		follow(c.backups, volumeapi.BackupKind), follow(c.moves, volumeapi.MoveKind), follow(c.standbys, volumeapi.StandbyKind),
		reconcile.Watch(c.claims, c.cachedClaims, func(_, claim *corev1.PersistentVolumeClaim) {
			if claim != nil {
				claimChanged(claim.Namespace, claim.Name)
			}
		}),
		reconcile.WatchChanges(c.claims, c.cachedVolumes, func(_, pv *corev1.PersistentVolume) {
			if pv != nil && pv.Spec.ClaimRef != nil {
				claimChanged(pv.Spec.ClaimRef.Namespace, pv.Spec.ClaimRef.Name)
			}
		}),
		reconcile.WatchChanges(c.claims, c.cachedClasses, func(_, _ *storagev1.StorageClass) {
			for _, claim := range informer.List[corev1.PersistentVolumeClaim](c.cachedClaims) {
				claimChanged(claim.Namespace, claim.Name)
			}
		}),
	)
}

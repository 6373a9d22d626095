// Package manifests applies the manifests and Helm charts that are part of a cluster.
//
// Every master calls [Run]. It stores the master's folder as a ManifestSet, and otherwise only watches
// until there is a set or a HelmChart. Then one master is elected, which compares the cluster with
// them. For each piece of work it starts a child process that calls [Step], so that Helm's panics,
// memory and hangs stay outside the master. Nothing here needs a node or a pod network.
//
// The child has an administrator's permissions, through a connection that ends with its master's
// leadership. It can be killed at any time: the next one continues from what the cluster shows.
package manifests

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// callTimeout bounds the requests of the master's own part.
const callTimeout = time.Minute

// Config configures one master's part.
type Config struct {
	// API has an administrator's permissions.
	API *rest.Config
	// Name is the master's, and Candidates knows about the others. It may be nil.
	Name       string
	Candidates election.Candidates
	Alone      func() bool // see election.Config
	// Command starts a process that calls Step.
	Command []string

	// Dir is the master's folder of manifests, or empty.
	Dir string
	// ScanEvery is the time between two reads of Dir, and of a HelmChart during its operation.
	// The default is 3 seconds.
	ScanEvery time.Duration
	// PruneDelay is how long an object must have been absent from Dir. The default is a minute.
	PruneDelay time.Duration

	Logger *slog.Logger
}

type master struct {
	Config
	manifestapi.Clients
	metadata metadata.Interface
	// changed holds a signal if a set, a HelmChart or a HelmChartConfig has changed.
	changed chan struct{}
}

// Run works until ctx ends.
func Run(ctx context.Context, c Config) error {
	c.ScanEvery, c.PruneDelay = cmp.Or(c.ScanEvery, 3*time.Second), cmp.Or(c.PruneDelay, time.Minute)
	bounded := rest.CopyConfig(c.API)
	bounded.Timeout = callTimeout
	m := &master{Config: c, changed: make(chan struct{}, 1)}
	var errs [4]error
	var watcher metadata.Interface
	m.Typed, errs[0] = kubernetes.NewForConfig(bounded)
	m.Dynamic, errs[1] = dynamic.NewForConfig(bounded)
	m.metadata, errs[2] = metadata.NewForConfig(bounded)
	watcher, errs[3] = metadata.NewForConfig(c.API)
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return m.watch(ctx, watcher) })
	if c.Dir != "" {
		group.Go(func() error {
			component.Loop{Name: "folder", Logger: c.Logger, Sync: (&folder{master: m}).sync, Resync: c.ScanEvery, Advisory: true}.Run(ctx)
			return nil
		})
	}
	group.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-m.changed: // the first use
		}
		k, err := kubernetes.NewForConfig(c.API)
		if err != nil {
			return err
		}
		return election.Run(ctx, election.Config{Client: k, Name: "xebec-manifests", Identity: c.Name, Candidates: c.Candidates, Alone: c.Alone, Logger: c.Logger}, m.lead)
	})
	return group.Wait()
}

// watch signals changes. It watches each resource only while its CRD exists.
func (m *master) watch(ctx context.Context, client metadata.Interface) error {
	type object = metav1.PartialObjectMetadata
	group, ctx := component.WithContext(ctx)
	run := func(ctx context.Context, resource schema.GroupVersionResource, handler func(old, new *object)) error {
		source := metadatainformer.NewFilteredMetadataInformer(client, resource, "", 0, nil, nil).Informer()
		if err := source.SetTransform(informer.Trim); err != nil {
			return err
		}
		_, err := informer.Watch(ctx, source, handler)
		if err == nil {
			source.RunWithContext(ctx)
		}
		return err
	}
	signal := func(old, new *object) {
		if old != nil && new != nil && old.Generation == new.Generation && maps.Equal(old.Annotations, new.Annotations) && old.DeletionTimestamp.Equal(new.DeletionTimestamp) {
			return // only its status
		}
		select {
		case m.changed <- struct{}{}:
		default:
		}
	}
	stop := map[string]context.CancelFunc{} // only for the handler below
	crds := schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	group.Go(func() error {
		return run(ctx, crds, func(old, new *object) {
			for _, resource := range []schema.GroupVersionResource{manifestapi.Sets, helmapi.Charts, helmapi.Configs} {
				switch name := resource.GroupResource().String(); {
				case old == nil && new.Name == name:
					var served context.Context
					served, stop[name] = context.WithCancel(ctx)
					group.Go(func() error { return run(served, resource, signal) })
				case new == nil && old.Name == name:
					stop[name]()
				}
			}
		})
	})
	return group.Wait()
}

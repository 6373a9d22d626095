// Package apply makes a cluster match its ManifestSets, with server-side apply and an inventory.
//
// [Run] makes one pass over all sets together, so an object can move from one to another without
// being deleted. A pass can be killed anywhere. It promises that
//  1. an object is in its set's inventory before it is applied;
//  2. an object that two files describe differently is left as it is, so sets never fight;
//  3. it prunes only objects that it has created, that no set claims, and that hold no data;
//  4. it prunes nothing from a set that has a problem, or whose charts are not yet deployed.
package apply

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// createdAnnotation marks an object that did not exist before its manifest was applied.
	createdAnnotation = manifestapi.Group + "/created"
	// keepAnnotation protects an object from pruning.
	keepAnnotation = manifestapi.Group + "/keep"

	callTimeout = time.Minute
	// establishTimeout is how long a pass waits for the kinds of its own CRDs.
	establishTimeout = 10 * time.Second
)

// Result is the outcome of a pass for one generation of a set.
type Result struct {
	Generation        int64
	Problems, Waiting []string
	// Held describes the removals that have not begun.
	Held []string
	// Again asks for another pass soon, because removals are unfinished.
	Again bool
	// Pruned objects were deleted in this pass. Kept ones have left the set, and stay in the cluster.
	Pruned, Kept []string
	// Applied means that there was no problem before pruning.
	Applied bool
	// Charts are the HelmCharts in the set's text.
	Charts []types.NamespacedName
}

type pass struct {
	manifestapi.Clients
	mapper  *restmapper.DeferredDiscoveryRESTMapper
	sources []*source
}

// Run makes one pass, and returns the results by the sets' UIDs. deployed has the generation of each
// set whose Result.Charts the caller has since seen deployed.
func Run(ctx context.Context, api *rest.Config, deployed map[types.UID]int64) (map[types.UID]Result, error) {
	api = rest.CopyConfig(api)
	api.Timeout = callTimeout
	typed, typedErr := kubernetes.NewForConfig(api)
	client, err := dynamic.NewForConfig(api)
	if err := errors.Join(typedErr, err); err != nil {
		return nil, err
	}
	p := &pass{
		Clients: manifestapi.Clients{Typed: typed, Dynamic: client},
		mapper:  restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(typed.Discovery())),
	}
	if err := p.load(ctx); err != nil {
		return nil, err
	}
	for _, s := range p.sources {
		s.awaitsCharts = len(s.Charts) > 0 && deployed[s.UID] != s.Result.Generation
	}
	for stage := range stages {
		if err := p.applyStage(ctx, stage); err != nil {
			return nil, err
		}
	}
	now, results := time.Now(), map[types.UID]Result{}
	surplus := map[*source][]manifestapi.ID{}
	for _, s := range p.sources {
		s.Applied, surplus[s] = len(s.Problems) == 0, s.surplus(p.sources, now)
	}
	for _, s := range p.sources {
		if err := p.prune(ctx, s, surplus[s]); err != nil {
			return nil, err
		}
		results[s.UID] = s.Result
	}
	return results, p.saveInventories(ctx)
}

func (p *pass) load(ctx context.Context) error {
	sets, err := manifestapi.List(ctx, p.Dynamic)
	for _, set := range sets {
		s := &source{Set: set, Result: Result{Generation: set.Generation}, files: map[string][]manifestapi.File{}, names: manifestapi.Names{}}
		for _, part := range slices.Sorted(maps.Keys(set.Spec.Parts)) {
			if files, err := set.Load(ctx, p.Typed, part); err != nil {
				s.fail("%v", err)
			} else {
				s.parse(part, files)
			}
		}
		p.sources = append(p.sources, s)
	}
	return err
}

// target is an object of the cluster, with all manifests that describe it.
type target struct {
	id     manifestapi.ID
	api    dynamic.ResourceInterface
	copies []*object
}

func (p *pass) applyStage(ctx context.Context, stage int) error {
	var targets []*target
	byID := map[manifestapi.ID]*target{}
	for _, s := range p.sources {
		for _, o := range s.objects {
			id := manifestapi.IDOf(o.Unstructured)
			if stageOf(id) != stage {
				continue
			}
			mapping, err := p.mapper.RESTMapping(id.GroupKind(), o.GroupVersionKind().Version)
			if meta.IsNoMatchError(err) {
				s.fail("%s: the cluster does not serve %s in %s: correct the apiVersion, or install the CRD", o.file, id.Kind, o.GetAPIVersion())
				continue
			} else if err != nil {
				return fmt.Errorf("discover the API: %w", err)
			}
			if mapping.Scope.Name() == meta.RESTScopeNameRoot {
				id.Namespace = ""
			}
			o.SetNamespace(id.Namespace)
			s.record(id, o)
			if byID[id] == nil {
				byID[id] = &target{id: id, api: p.Dynamic.Resource(mapping.Resource).Namespace(id.Namespace)}
				targets = append(targets, byID[id])
			}
			byID[id].copies = append(byID[id].copies, o)
		}
	}
	if err := p.saveInventories(ctx); err != nil {
		return err
	}
	var crds []*target
	for _, t := range targets {
		if err := t.apply(ctx); err != nil {
			for _, o := range t.copies {
				o.source.fail("%s: %s: %v", o.file, t.id, err)
			}
		} else if t.id.Kind == "CustomResourceDefinition" {
			crds = append(crds, t)
		}
	}
	p.awaitKinds(ctx, crds)
	return nil
}

// awaitKinds waits until discovery has the kinds of CRDs. One that does not appear fails its objects.
func (p *pass) awaitKinds(ctx context.Context, crds []*target) {
	_ = wait.Until(ctx, establishTimeout, func(context.Context) error {
		for _, t := range crds {
			var id manifestapi.ID
			id.Group, _, _ = unstructured.NestedString(t.copies[0].Object, "spec", "group")
			id.Kind, _, _ = unstructured.NestedString(t.copies[0].Object, "spec", "names", "kind")
			if _, err := p.mapper.RESTMapping(id.GroupKind()); err != nil {
				p.mapper.Reset()
				return err
			}
		}
		return nil
	})
}

func (t *target) apply(ctx context.Context) error {
	first := t.copies[0]
	for _, other := range t.copies[1:] {
		if !reflect.DeepEqual(first.Object, other.Object) {
			return fmt.Errorf("%s of %s and %s of %s describe it differently, so it is left as it is: make them equal, or remove one. "+
				"If a master is gone, delete its ManifestSet", first.file, first.source.Name, other.file, other.source.Name)
		}
	}
	var ran string
	if kind := t.id.GroupKind().String(); kind == "Job.batch" || kind == "Pod" {
		text, _ := first.MarshalJSON() // It was decoded from JSON.
		ran = fmt.Sprintf("%.8x", sha256.Sum256(text))
	}
	if ran == "" || !slices.ContainsFunc(t.copies, func(o *object) bool { return o.source.entry(t.id).Ran == ran }) {
		if err := t.write(ctx, first.DeepCopy()); apierrors.IsInvalid(err) && first.source.entry(t.id).Ran != "" {
			return fmt.Errorf("delete it, so that it is created from the changed manifest: %w", err)
		} else if err != nil {
			return err
		}
	}
	for _, o := range t.copies {
		if e := o.source.entry(t.id); e.Ran != ran {
			e.Ran, o.source.unsaved = ran, true
		}
	}
	return nil
}

func (t *target) write(ctx context.Context, o *unstructured.Unstructured) error {
	live, err := t.api.Get(ctx, t.id.Name, metav1.GetOptions{})
	switch {
	case err != nil && !apierrors.IsNotFound(err):
		return err
	case err == nil && live.GetDeletionTimestamp() != nil:
		return errors.New("it is being deleted, and is created again when its finalizers are done")
	case err != nil || live.GetAnnotations()[createdAnnotation] != "":
		metadata := o.Object["metadata"].(map[string]any) // It has a name.
		if metadata["annotations"] == nil {
			delete(metadata, "annotations")
		}
		if err := unstructured.SetNestedField(metadata, "true", "annotations", createdAnnotation); err != nil {
			return errors.New("metadata.annotations must be a mapping")
		}
	}
	if t.id.GroupKind().String() == "Secret" {
		encodeStringData(o)
	}
	text, err := o.MarshalJSON()
	if err != nil {
		return err
	}
	live, err = t.api.Patch(ctx, t.id.Name, types.ApplyPatchType, text, metav1.PatchOptions{
		FieldManager: manifestapi.FieldManager, Force: new(true), FieldValidation: metav1.FieldValidationStrict,
	})
	if err != nil {
		return err
	}
	for _, c := range t.copies {
		if e, kept := c.source.entry(t.id), isKept(t.id, live); e.Kept != kept {
			e.Kept, c.source.unsaved = kept, true
		}
	}
	return nil
}

func isKept(id manifestapi.ID, live *unstructured.Unstructured) bool {
	a := live.GetAnnotations()
	return id.HoldsData() || a[createdAnnotation] == "" || a[keepAnnotation] != "" || a[helmapi.ReleaseName] != ""
}

// encodeStringData moves a Secret's stringData into its data. The server would do that too, but then
// not remove a key that has left the manifest.
func encodeStringData(secret *unstructured.Unstructured) {
	values, _ := secret.Object["stringData"].(map[string]any)
	for key, value := range values {
		if text, ok := value.(string); ok && unstructured.SetNestedField(secret.Object, base64.StdEncoding.EncodeToString([]byte(text)), "data", key) == nil {
			delete(values, key)
		}
	}
	if values != nil && len(values) == 0 {
		delete(secret.Object, "stringData")
	}
}

// saveInventories fails if a set has changed since it was read. That also stops a former leader.
func (p *pass) saveInventories(ctx context.Context) error {
	for _, s := range p.sources {
		if !s.unsaved {
			continue
		}
		patch, _ := json.Marshal(map[string]any{ // only strings
			"metadata": map[string]any{"resourceVersion": s.ResourceVersion}, "status": map[string]any{"inventory": s.Status.Inventory},
		})
		saved, err := p.Dynamic.Resource(manifestapi.Sets).Patch(ctx, s.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		if err != nil {
			return fmt.Errorf("save the inventory of %s: %w", s.Name, err)
		}
		s.ResourceVersion, s.unsaved = saved.GetResourceVersion(), false
	}
	return nil
}

// prune deletes objects stage by stage, and stops after a stage whose objects are not all gone.
func (p *pass) prune(ctx context.Context, s *source, ids []manifestapi.ID) error {
	for i, id := range ids {
		if i == 0 || stageOf(id) != stageOf(ids[i-1]) {
			if i > 0 && (s.Again || len(s.Problems) > 0) {
				break
			} else if err := p.checkCurrent(ctx); err != nil {
				return err
			}
		}
		switch done, err := p.remove(ctx, s, id); {
		case err != nil:
			s.fail("remove %s: %v", id, err)
		case done:
			s.forget(id)
		case id.Group == helmapi.Group && id.Kind == helmapi.ChartKind: // The caller reports on charts.
			s.Again = true
		default:
			s.Waiting, s.Again = append(s.Waiting, fmt.Sprintf("%s is being deleted", id)), true
		}
	}
	return nil
}

// checkCurrent returns an error if the pass was planned from sets that have changed since.
func (p *pass) checkCurrent(ctx context.Context) error {
	sets, err := manifestapi.List(ctx, p.Dynamic)
	if err == nil && !slices.EqualFunc(sets, p.sources, func(a *manifestapi.Set, b *source) bool { return a.UID == b.UID && a.Generation == b.Result.Generation }) {
		return errors.New("the manifests have changed meanwhile")
	}
	return err
}

// remove reports whether the object is gone, or is to stay.
func (p *pass) remove(ctx context.Context, s *source, id manifestapi.ID) (done bool, _ error) {
	mapping, err := p.mapper.RESTMapping(id.GroupKind())
	if meta.IsNoMatchError(err) { // Its CRD is gone, unless its API server is only down.
		_, _, err := p.Typed.Discovery().ServerGroupsAndResources()
		return err == nil, err
	} else if err != nil {
		return false, err
	}
	api := p.Dynamic.Resource(mapping.Resource).Namespace(id.Namespace)
	live, err := api.Get(ctx, id.Name, metav1.GetOptions{})
	if err == nil && live.GetDeletionTimestamp() == nil {
		if isKept(id, live) {
			s.Kept = append(s.Kept, id.String())
			return true, nil
		}
		options := metav1.NewPreconditionDeleteOptions(string(live.GetUID()))
		options.PropagationPolicy = new(metav1.DeletePropagationBackground)
		if err = api.Delete(ctx, id.Name, *options); err == nil {
			s.Pruned = append(s.Pruned, id.String())
			_, err = api.Get(ctx, id.Name, metav1.GetOptions{})
		}
	}
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	return false, err
}

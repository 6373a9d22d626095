// Package revision keeps the template history of workloads that own their pods directly (DaemonSets
// and StatefulSets). Each template is a ControllerRevision, numbered in order of use. `kubectl
// rollout history` lists them, and `kubectl rollout undo` applies one as a patch.
package revision

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/owner"
	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// History manages the ControllerRevisions of all workloads of one kind.
type History struct {
	client    kubernetes.Interface
	revisions informer.ByOwner[*appsv1.ControllerRevision]
	kind      schema.GroupVersionKind

	Synced cache.InformerSynced
}

// New returns the history of the workloads of a kind. It can be used once it is Synced.
func New(cfg reconcile.Config, kind schema.GroupVersionKind) *History {
	revisions := cfg.Informers.Apps().V1().ControllerRevisions().Informer()
	return &History{client: cfg.Client, revisions: informer.IndexOwners[*appsv1.ControllerRevision](revisions), kind: kind, Synced: revisions.HasSynced}
}

// Workload is what History needs to know about a DaemonSet or StatefulSet.
type Workload struct {
	metav1.Object
	Selector *metav1.LabelSelector
	Template *corev1.PodTemplateSpec
	Live     func(context.Context) (metav1.Object, error) // reads the workload from the server
}

// Current returns the revision for w's template, creating or renumbering it so that it is the
// latest. It also returns the other revisions, oldest first.
func (h *History) Current(ctx context.Context, w Workload) (current *appsv1.ControllerRevision, others []*appsv1.ControllerRevision, err error) {
	api := h.client.AppsV1().ControllerRevisions(w.GetNamespace())
	others, err = owner.Claims[*appsv1.ControllerRevision]{
		Controller: w.Object, Kind: h.kind, Selector: w.Selector, Live: w.Live,
		Patch: func(ctx context.Context, name string, patch []byte) (*appsv1.ControllerRevision, error) {
			return api.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		},
	}.Settle(ctx, h.revisions.Claimable(w))
	if err != nil {
		return nil, nil, err
	}
	slices.SortFunc(others, func(a, b *appsv1.ControllerRevision) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Name, b.Name))
	})
	next := int64(1)
	if len(others) > 0 {
		next = others[len(others)-1].Revision + 1
	}
	for i, r := range slices.Backward(others) {
		if !holds(r, w.Template) {
			continue
		}
		others = slices.Delete(others, i, i+1)
		if r.Revision == next-1 {
			return r, others, nil
		}
		r = r.DeepCopy() // an older template is in use again
		r.Revision = next
		if r, err = api.Update(ctx, r, metav1.UpdateOptions{}); err != nil {
			return nil, nil, fmt.Errorf("renumber revision: %w", err)
		}
		return r, others, nil
	}
	current, err = h.create(ctx, w, next)
	return current, others, err
}

// create writes a revision, named by the hash of its template. If the name exists, either the cache
// does not show our own write yet, or the hash collides and the next one is tried.
func (h *History) create(ctx context.Context, w Workload, number int64) (*appsv1.ControllerRevision, error) {
	const longestName, tries = 253, 10
	data, err := patchTo(w.Template)
	if err != nil {
		return nil, err
	}
	api := h.client.AppsV1().ControllerRevisions(w.GetNamespace())
	for collisions := range int32(tries) {
		hash := pod.TemplateHash(w.Template, &collisions)
		r := &appsv1.ControllerRevision{
			ObjectMeta: metav1.ObjectMeta{
				Namespace:       w.GetNamespace(),
				Name:            w.GetName()[:min(len(w.GetName()), longestName-1-len(hash))] + "-" + hash,
				Labels:          maps.Clone(w.Template.Labels),
				Annotations:     w.GetAnnotations(), // for kubernetes.io/change-cause
				OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(w.Object, h.kind)},
			},
			Data:     runtime.RawExtension{Raw: data},
			Revision: number,
		}
		if r.Labels == nil {
			r.Labels = map[string]string{}
		}
		r.Labels[appsv1.ControllerRevisionHashLabelKey] = hash
		created, err := api.Create(ctx, r, metav1.CreateOptions{})
		if !apierrors.IsAlreadyExists(err) {
			if err != nil {
				return nil, fmt.Errorf("create revision %s: %w", r.Name, err)
			}
			return created, nil
		}
		existing, err := api.Get(ctx, r.Name, metav1.GetOptions{})
		if err != nil {
			return nil, fmt.Errorf("get revision %s: %w", r.Name, err)
		}
		if metav1.IsControlledBy(existing, w.Object) && holds(existing, w.Template) {
			return existing, nil
		}
	}
	return nil, fmt.Errorf("the names of %d revisions of %s are taken", tries, w.GetName())
}

// Trim truncates the history: it deletes the oldest unused revisions until keep of them are left.
// A negative keep deletes none.
func (h *History) Trim(ctx context.Context, old []*appsv1.ControllerRevision, keep int, used func(*appsv1.ControllerRevision) bool) error {
	if keep < 0 {
		return nil
	}
	unused := slices.DeleteFunc(slices.Clone(old), used)
	for _, r := range unused[:max(0, len(unused)-keep)] {
		err := h.client.AppsV1().ControllerRevisions(r.Namespace).Delete(ctx, r.Name, metav1.DeleteOptions{
			// A rollback renumbers the revision that it returns to, which must then stay.
			Preconditions: &metav1.Preconditions{UID: &r.UID, ResourceVersion: &r.ResourceVersion},
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete revision %s: %w", r.Name, err)
		}
	}
	return nil
}

// Template returns the template that a revision holds.
func Template(r *appsv1.ControllerRevision) (*corev1.PodTemplateSpec, error) {
	var patch struct {
		Spec struct {
			Template *corev1.PodTemplateSpec `json:"template"`
		} `json:"spec"`
	}
	if err := json.Unmarshal(r.Data.Raw, &patch); err != nil {
		return nil, fmt.Errorf("revision %s: %w", r.Name, err)
	}
	if patch.Spec.Template == nil {
		return nil, fmt.Errorf("revision %s has no template", r.Name)
	}
	return patch.Spec.Template, nil
}

// holds reports whether r stores a template. It compares decoded values, because another version
// may have encoded r differently.
func holds(r *appsv1.ControllerRevision, template *corev1.PodTemplateSpec) bool {
	held, err := Template(r)
	return err == nil && equality.Semantic.DeepEqual(held, template)
}

// patchTo is the strategic merge patch that gives a workload exactly this template.
func patchTo(template *corev1.PodTemplateSpec) ([]byte, error) {
	encoded, err := json.Marshal(template)
	if err != nil {
		return nil, fmt.Errorf("encode template: %w", err)
	}
	// A 64-bit integer would lose digits as a float.
	whole := map[string]any{}
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&whole); err != nil {
		return nil, fmt.Errorf("encode template: %w", err)
	}
	whole["$patch"] = "replace"
	return json.Marshal(map[string]any{"spec": map[string]any{"template": whole}})
}

// Package manifestapi is the stored form of the manifests that are part of a cluster.
//
// A [Set] is what one source wants: the cluster file, or the folder of one master. Its text is in
// Secrets, so that it is encrypted at rest. The set itself holds the text's digest, so whoever can
// write Secrets but not sets cannot change what is applied. [Store] replaces the text atomically.
//
// [ReadFolder] and [File.Objects] read manifests as people save them. Package addons/manifests
// applies them.
package manifestapi

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

// The API's names.
const (
	Group      = "manifests.xebec.io"
	APIVersion = Group + "/v1alpha1"
	Kind       = "ManifestSet"
	// ClusterFile is the name of the cluster file's set.
	ClusterFile = "cluster-file"
)

// Sets is the resource. Its CRD is created with the first set.
var Sets = schema.GroupVersionResource{Group: Group, Version: "v1alpha1", Resource: "manifestsets"}

// Set is a ManifestSet. Deleting one leaves its objects in the cluster.
type Set struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              Spec   `json:"spec"`
	Status            Status `json:"status"`
}

// Spec refers to the text.
type Spec struct {
	// Parts can be replaced one by one. The cluster file has one for each of its two keys.
	Parts map[string]Part `json:"parts,omitempty"`
	// PruneAfter delays deletions, so that a file that is only being replaced can come back.
	PruneAfter metav1.Time `json:"pruneAfter,omitzero"`
}

// Part is a list of files, as compressed JSON that is split over Secrets.
type Part struct {
	Digest string `json:"digest"`
	Chunks int    `json:"chunks"`
}

// Status is the progress of a set, and its inventory.
type Status struct {
	Progress `json:",inline"`
	// Inventory lists the objects that may have been applied. An entry is written before its object.
	Inventory []Entry `json:"inventory,omitempty"`
}

// Progress is how far the generation ObservedGeneration has come.
type Progress struct {
	ObservedGeneration int64 `json:"observedGeneration"`
	// Ready means that all objects are applied, all charts deployed, and all removals complete.
	Ready bool `json:"ready"`
	// Problems are failures, which are retried. Waiting is work in progress.
	Problems []string `json:"problems"`
	Waiting  []string `json:"waiting"`
	// Held are the removals that wait for those, or for Spec.PruneAfter.
	Held []string `json:"held"`
}

// Entry is an object of the inventory.
type Entry struct {
	ID   `json:",inline"`
	Part string `json:"part"`
	File string `json:"file"`
	// Kept is true if the object would not have been pruned when it was last applied. It is for plans.
	Kept bool `json:"kept,omitempty"`
	// Ran is the digest of a Job or Pod that has been applied. It is not created a second time.
	Ran string `json:"ran,omitempty"`
}

// ID names an object in any version.
type ID struct {
	Group     string `json:"group,omitempty"`
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// IDOf returns the ID that an object of a manifest has if its kind is namespaced.
func IDOf(o *unstructured.Unstructured) ID {
	return ID{o.GroupVersionKind().Group, o.GetKind(), cmp.Or(o.GetNamespace(), metav1.NamespaceDefault), o.GetName()}
}

func (id ID) String() string { return id.Kind + " " + path.Join(id.Namespace, id.Name) }

// GroupKind returns the object's kind.
func (id ID) GroupKind() schema.GroupKind { return schema.GroupKind{Group: id.Group, Kind: id.Kind} }

// HoldsData reports whether deleting the object would destroy other objects or stored data. Such
// objects are never pruned.
func (id ID) HoldsData() bool {
	return slices.Contains([]string{
		"Namespace", "PersistentVolume", "PersistentVolumeClaim", "CustomResourceDefinition.apiextensions.k8s.io",
		"VolumeSnapshot.snapshot.storage.k8s.io", "VolumeSnapshotContent.snapshot.storage.k8s.io",
	}, id.GroupKind().String())
}

// Names is a set of objects from manifests. It needs no discovery to be compared with an inventory.
type Names map[ID]bool

// Add adds an object under both IDs that it can have.
func (n Names) Add(o *unstructured.Unstructured) {
	id := IDOf(o)
	n[id] = true
	id.Namespace = ""
	n[id] = true
}

// Holds reports whether an entry comes from a file, or from below a folder, that is held.
func Holds(files []File, e Entry) bool {
	return slices.ContainsFunc(files, func(f File) bool { return f.Held && (e.File == f.Name || strings.HasPrefix(e.File, f.Name+"/")) })
}

// List returns all sets, in the order of their names.
func List(ctx context.Context, client dynamic.Interface) ([]*Set, error) {
	list, err := client.Resource(Sets).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	sets := make([]*Set, len(list.Items))
	for i := range list.Items {
		if sets[i], err = decode(&list.Items[i]); err != nil {
			return nil, err
		}
	}
	return sets, nil
}

// Get returns a set, or nil if there is none.
func Get(ctx context.Context, client dynamic.Interface, name string) (*Set, error) {
	o, err := client.Resource(Sets).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return decode(o)
}

// Ready reports whether the current generation is ready.
func (s *Set) Ready() bool { return s.Status.Ready && s.Status.ObservedGeneration == s.Generation }

func decode(o *unstructured.Unstructured) (*Set, error) {
	s := &Set{}
	return s, runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, s)
}

package addon

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/manifest"
)

// State is how much of an add-on a cluster has.
type State struct {
	// Complete is true if Install would create nothing.
	Complete bool
	// Removable is true if Remove would delete something.
	Removable bool
}

// Inspect returns the state of a standard add-on.
func Inspect(ctx context.Context, config *rest.Config, c phase.Cluster, a Addon) (State, error) {
	own, complete, err := a.find(ctx, config, c)
	return State{Complete: complete, Removable: len(own) > 0}, err
}

// Remove deletes the objects that Install has created for an add-on. Objects of the same names that
// others have created stay. So do CRDs, whose deletion would take the user's objects along.
func Remove(ctx context.Context, config *rest.Config, c phase.Cluster, a Addon) error {
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	if err := CheckRemovable(ctx, k, a); err != nil {
		return err
	}
	own, _, err := a.find(ctx, config, c)
	if err != nil {
		return err
	}
	for i, o := range slices.Backward(own) {
		// Before the last object, so that an interrupted removal is noticed and the proxy is gone.
		if i == 0 && a == Ingress {
			if err := deleteIngressServices(ctx, k); err != nil {
				return err
			}
		}
		if err := o.api.Delete(ctx, o.Name, *metav1.NewPreconditionDeleteOptions(string(o.UID))); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete %s: %w", o.Name, err)
		}
	}
	return nil
}

// CheckRemovable returns an error if data in the cluster depends on an add-on.
func CheckRemovable(ctx context.Context, k kubernetes.Interface, a Addon) error {
	if a != Volumes {
		return nil
	}
	list, err := k.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(list.Items, func(v corev1.PersistentVolume) bool { return volumeapi.HandleOf(&v) != "" }); i >= 0 {
		return fmt.Errorf("the add-on volumes serves PersistentVolumes such as %s: delete them first, or leave it on", list.Items[i].Name)
	}
	return nil
}

func deleteIngressServices(ctx context.Context, k kubernetes.Interface) error {
	services := k.CoreV1().Services(metav1.NamespaceSystem)
	list, err := services.List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/managed-by=xebec-ingress"})
	if err != nil {
		return err
	}
	for _, s := range list.Items {
		if err := services.Delete(ctx, s.Name, *metav1.NewPreconditionDeleteOptions(string(s.UID))); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}

type ownObject struct {
	metav1.ObjectMeta
	api metadata.ResourceInterface
}

// find returns the objects that Remove may delete, and whether none of the manifest's is missing.
func (a Addon) find(ctx context.Context, config *rest.Config, c phase.Cluster) (own []ownObject, complete bool, err error) {
	client, err := metadata.NewForConfig(config)
	if err != nil {
		return nil, false, err
	}
	objects := []*unstructured.Unstructured{{Object: map[string]any{
		"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": addresspool.ConfigMap, "namespace": metav1.NamespaceSystem},
	}}}
	if a != LoadBalancer {
		if objects, err = a.Objects(c, 1); err != nil {
			return nil, false, err
		}
	}
	complete = true
	for _, o := range objects {
		api := client.Resource(manifest.Resource(o)).Namespace(o.GetNamespace())
		found, err := api.Get(ctx, o.GetName(), metav1.GetOptions{})
		switch kind := o.GetKind(); {
		case apierrors.IsNotFound(err):
			// These classes depend on another add-on. They are created when that one is installed.
			complete = complete && (kind == "VolumeSnapshotClass" || kind == "GatewayClass")
		case err != nil:
			return nil, false, fmt.Errorf("add-on %s: %w", a.Name, err)
		case kind == "CustomResourceDefinition", found.DeletionTimestamp != nil:
		case a == LoadBalancer, slices.ContainsFunc(found.ManagedFields, func(m metav1.ManagedFieldsEntry) bool { return m.Manager == fieldManager }):
			own = append(own, ownObject{found.ObjectMeta, api})
		}
	}
	return own, complete, nil
}

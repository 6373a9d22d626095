package mcs

import (
	"context"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// syncTimeout bounds the requests of one reconciliation.
const syncTimeout = 30 * time.Second

func recordInformer(client kubernetes.Interface, namespace string) cache.SharedIndexInformer {
	return coreinformers.NewFilteredConfigMapInformer(client, namespace, 0, cache.Indexers{}, func(o *metav1.ListOptions) {
		o.LabelSelector = record.Label
	})
}

// idOf returns the zero ID, which no record has, for a ConfigMap that has only the label.
func idOf(c *corev1.ConfigMap) record.ID {
	if id, ok := record.ParseID(c.Name); ok {
		return id
	}
	return record.ID{}
}

func idsIn(i cache.SharedIndexInformer) (ids []record.ID) {
	for _, c := range informer.List[corev1.ConfigMap](i) {
		ids = append(ids, idOf(c))
	}
	return ids
}

// read returns a cached record with its ConfigMap. The record is nil also if it cannot be decoded.
func read(i cache.SharedIndexInformer, namespace string, id record.ID) (*record.Record, *corev1.ConfigMap) {
	c := informer.Get[corev1.ConfigMap](i, namespace, id.String())
	if c == nil {
		return nil, nil
	}
	r, _ := record.Decode(c)
	return r, c
}

// write creates want, or replaces have with it unless they are equal.
func write(ctx context.Context, client kubernetes.Interface, have, want *corev1.ConfigMap) (err error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	api := client.CoreV1().ConfigMaps(want.Namespace)
	if have == nil {
		_, err = api.Create(ctx, want, metav1.CreateOptions{})
	} else if !maps.Equal(have.Data, want.Data) {
		want.ResourceVersion = have.ResourceVersion
		_, err = api.Update(ctx, want, metav1.UpdateOptions{})
	}
	return staleIfExists(err)
}

// erase deletes a record as it was read. have may be nil.
func erase(ctx context.Context, client kubernetes.Interface, have *corev1.ConfigMap) error {
	if have == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return remove(ctx, client.CoreV1().ConfigMaps(have.Namespace).Delete, have)
}

// remove deletes an object unless it has changed since it was read.
func remove(ctx context.Context, del func(context.Context, string, metav1.DeleteOptions) error, o metav1.Object) error {
	preconditions := &metav1.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())}
	if err := del(ctx, o.GetName(), metav1.DeleteOptions{Preconditions: preconditions}); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

func staleIfExists(err error) error {
	if apierrors.IsAlreadyExists(err) {
		return reconcile.ErrStale
	}
	return err
}

package cluster

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	volumesPath = "/api/v1/persistentvolumes"
	storagePath = "/apis/storage.k8s.io/v1"

	hollowDriver = "hollow.example.com"
	// fullNode is a node on which the hollow provisioner fails.
	fullNode = "full"
)

// provisioner runs a hollow provisioner, which speaks the protocol of the standard
// external-provisioner. Its classes are "instant", the default, and "delayed", which waits for the
// first consumer and makes volumes for one node.
func (c *cluster) provisioner() {
	c.t.Helper()
	c.create(storagePath+"/storageclasses", `
metadata: {name: instant, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: `+hollowDriver)
	c.class("delayed", hollowDriver, "")
	c.run(func(ctx context.Context) error {
		factory := informers.NewSharedInformerFactory(c, 0)
		_, claimsErr := informer.Watch(ctx, factory.Core().V1().PersistentVolumeClaims().Informer(), func(_, claim *corev1.PersistentVolumeClaim) {
			if claim != nil && claim.Spec.VolumeName == "" && claim.Annotations[volumes.AnnStorageProvisioner] == hollowDriver {
				c.report("provision "+claim.Name, c.provision(ctx, claim))
			}
		})
		_, volumesErr := informer.Watch(ctx, factory.Core().V1().PersistentVolumes().Informer(), func(_, volume *corev1.PersistentVolume) {
			if volume != nil && volume.Status.Phase == corev1.VolumeReleased && volume.Annotations[volumes.AnnDynamicallyProvisioned] == hollowDriver {
				c.report("delete "+volume.Name, c.CoreV1().PersistentVolumes().Delete(ctx, volume.Name, *metav1.NewPreconditionDeleteOptions(string(volume.UID))))
			}
		})
		if err := errors.Join(claimsErr, volumesErr); err != nil {
			return err
		}
		defer informer.Start(ctx, factory)()
		<-ctx.Done()
		return nil
	})
}

func (c *cluster) provision(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	name := "pvc-" + string(claim.UID)
	volume := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{volumes.AnnDynamicallyProvisioned: hollowDriver}},
		Spec: corev1.PersistentVolumeSpec{
			Capacity: claim.Spec.Resources.Requests, AccessModes: claim.Spec.AccessModes, StorageClassName: *claim.Spec.StorageClassName,
			ClaimRef:                      &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			PersistentVolumeSource:        corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: hollowDriver, VolumeHandle: name}},
		},
	}
	switch node := claim.Annotations[volumes.AnnSelectedNode]; {
	case node == fullNode:
		claim = claim.DeepCopy()
		delete(claim.Annotations, volumes.AnnSelectedNode)
		_, err := c.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{})
		return err
	case node != "":
		volume.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}},
		}}}}
	case volume.Spec.StorageClassName != "instant":
		return nil
	}
	if _, err := c.CoreV1().PersistentVolumes().Create(ctx, volume, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
		return err
	}
	return nil
}

// class creates a StorageClass that waits for the first consumer. fields are further lines.
func (c *cluster) class(name, provisioner, fields string) {
	c.t.Helper()
	c.create(storagePath+"/storageclasses", fmt.Sprintf("metadata: {name: %s}\nprovisioner: %s\nvolumeBindingMode: WaitForFirstConsumer\n%s", name, provisioner, fields))
}

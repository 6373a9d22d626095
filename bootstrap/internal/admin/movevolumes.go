package admin

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// moveVolumes moves the built-in volumes that claims use off the host, except those that end with a pod.
func (c RemoveConfig) moveVolumes(ctx context.Context, k kubernetes.Interface) error {
	volumes, err := k.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	var moves []*volumeapi.Move
	for _, pv := range volumes.Items {
		ref := pv.Spec.ClaimRef
		if volumeapi.NodeOf(&pv) != c.Name || pv.Status.Phase != corev1.VolumeBound || ref == nil {
			continue
		}
		if claim, err := k.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{}); err != nil {
			return err
		} else if !volumeapi.IsEphemeral(claim) {
			moves = append(moves, &volumeapi.Move{ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace}, Spec: volumeapi.MoveSpec{Claim: ref.Name, Force: c.Force}})
		}
	}
	if err := volumeapi.NewClients(k).Move(ctx, moves, func(*volumeapi.Move) {}); err != nil {
		return err
	}
	// The host can delete its old volumes only until it is revoked.
	return wait.Until(ctx, 5*time.Minute, func(ctx context.Context) error {
		for _, m := range moves {
			if _, err := k.CoreV1().PersistentVolumes().Get(ctx, volumeapi.ReleasedName(m), metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return fmt.Errorf("the volumes are moved, but the host has not deleted %s: run this again to leave that behind", volumeapi.ReleasedName(m))
			}
		}
		return nil
	})
}

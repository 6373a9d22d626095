package rotation

import (
	"context"
	"fmt"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycorev1 "k8s.io/client-go/applyconfigurations/core/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

// After the last step the masters are Idle, as before the first. So that a run which fails there is
// continued and not repeated, a ConfigMap holds the final generation until the clean-up is done.
const generationKey = "generation"

func (r *run) recordName() string { return "xebec-rotate-" + string(r.Subject) }

func (r *run) recordLastStep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	record := applycorev1.ConfigMap(r.recordName(), metav1.NamespaceSystem).WithData(map[string]string{generationKey: strconv.Itoa(r.status.Generation + 1)})
	_, err := r.cluster.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Apply(ctx, record, metav1.ApplyOptions{FieldManager: "xebec", Force: true})
	return err
}

func (r *run) lastStepTaken(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	record, err := r.cluster.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, r.recordName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil && r.status.Stage == Idle && record.Data[generationKey] == strconv.Itoa(r.status.Generation), err
}

func (r *run) finish(ctx context.Context) error {
	err := r.cleanUp(ctx)
	if err == nil {
		err = wait.Until(ctx, stepTimeout, func(ctx context.Context) error {
			if err := r.cluster.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Delete(ctx, r.recordName(), metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
				return err
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("%w\nRun the command again to finish the rotation", err)
	}
	return nil
}

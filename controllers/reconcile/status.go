package reconcile

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/xebec-io/xebec/api/semantic"
)

// Report updates the status of obj, unless it is unchanged. of returns the status field, and update
// is the UpdateStatus method of a client. NotFound is not an error.
func Report[T runtime.Object, S any](ctx context.Context, obj T, status S, of func(T) *S, update func(context.Context, T, metav1.UpdateOptions) (T, error)) error {
	if semantic.Equal(*of(obj), status) {
		return nil
	}
	updated := obj.DeepCopyObject().(T)
	*of(updated) = status
	if _, err := update(ctx, updated, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update status: %w", err)
	}
	return nil
}

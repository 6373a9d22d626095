package mcs

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"
)

// RemoveImports deletes the ServiceImports of a member that leaves, whose agent has stopped. The
// garbage collector deletes their Services and EndpointSlices. ServiceExports stay.
func RemoveImports(ctx context.Context, member *rest.Config) error {
	client, err := mcsclient.NewForConfig(unlimited(member))
	if err != nil {
		return err
	}
	list, err := client.ServiceImports("").List(ctx, metav1.ListOptions{LabelSelector: managedByLabel + "=" + manager})
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("list ServiceImports: %w", err)
	}
	for _, i := range list.Items {
		if err := client.ServiceImports(i.Namespace).Delete(ctx, i.Name, *metav1.NewPreconditionDeleteOptions(string(i.UID))); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete ServiceImport %s/%s: %w", i.Namespace, i.Name, err)
		}
	}
	return nil
}

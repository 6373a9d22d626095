package addon

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// revocationTime is how long the masters may take to end the watches of whoever has just lost access.
// Those would show the new credentials.
const revocationTime = 3 * time.Second

// servers are the add-ons that serve an API. Each has a CA in the Secret NAME-tls, and one that scrapes
// does so as the account NAME-scraper.
var servers = []struct {
	namespace, name string
	scrapes         bool
}{
	{metav1.NamespaceSystem, "xebec-logs", false},
	{metav1.NamespaceSystem, "xebec-metrics", true},
	{metav1.NamespaceSystem, "xebec-resource-metrics", true},
	{federationapi.Namespace, "xebec-relay", false},
}

// ReplaceCredentials revokes those credentials of the add-ons that a host may have seen and that do not
// end with a pod. The add-ons make new ones by themselves. Take the host's access away first.
func ReplaceCredentials(ctx context.Context, k kubernetes.Interface) error {
	if !wait.For(ctx, revocationTime) {
		return ctx.Err()
	}
	for _, s := range servers {
		installed, err := emptySecret(ctx, k.CoreV1().Secrets(s.namespace), s.name+"-tls")
		if err == nil && s.scrapes {
			accounts, account := k.CoreV1().ServiceAccounts(s.namespace), metav1.ObjectMeta{Name: s.name + "-scraper"}
			if err = accounts.Delete(ctx, account.Name, metav1.DeleteOptions{}); err == nil || installed && apierrors.IsNotFound(err) {
				_, err = accounts.Create(ctx, &corev1.ServiceAccount{ObjectMeta: account}, metav1.CreateOptions{FieldManager: fieldManager})
			}
		}
		if ignoreNotFound(err) != nil {
			return fmt.Errorf("replace the credentials of %s: %w", s.name, err)
		}
	}
	return nil
}

// emptySecret also replaces one that a node has made immutable, to keep its key in use.
func emptySecret(ctx context.Context, secrets typedcorev1.SecretInterface, name string) (found bool, err error) {
	patch := func(text string) error {
		_, err := secrets.Patch(ctx, name, types.MergePatchType, []byte(text), metav1.PatchOptions{})
		return err
	}
	if err = patch(`{"data":null}`); !apierrors.IsInvalid(err) {
		return err == nil, ignoreNotFound(err)
	}
	if err = errors.Join(patch(`{"metadata":{"finalizers":null}}`), ignoreNotFound(secrets.Delete(ctx, name, metav1.DeleteOptions{}))); err == nil {
		_, err = secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{FieldManager: fieldManager})
	}
	return true, err
}

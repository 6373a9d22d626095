package addon

import (
	"context"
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
		_, err := k.CoreV1().Services(s.namespace).Get(ctx, s.name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue // It is not installed.
		} else if err == nil {
			err = emptySecret(ctx, k.CoreV1().Secrets(s.namespace), s.name+"-tls")
		}
		if err == nil && s.scrapes {
			accounts, account := k.CoreV1().ServiceAccounts(s.namespace), metav1.ObjectMeta{Name: s.name + "-scraper"}
			if err = ignoreNotFound(accounts.Delete(ctx, account.Name, metav1.DeleteOptions{})); err == nil {
				_, err = accounts.Create(ctx, &corev1.ServiceAccount{ObjectMeta: account}, metav1.CreateOptions{FieldManager: fieldManager})
			}
		}
		if err != nil {
			return fmt.Errorf("replace the credentials of %s: %w", s.name, err)
		}
	}
	return nil
}

// emptySecret makes a new one, because a node may have made the old one immutable, or given it an owner.
func emptySecret(ctx context.Context, secrets typedcorev1.SecretInterface, name string) error {
	err := deleteSecret(ctx, secrets, name)
	if err == nil {
		_, err = secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{FieldManager: fieldManager})
	}
	return err
}

// deleteSecret is for one that a node could write, and so could have given a finalizer.
func deleteSecret(ctx context.Context, secrets typedcorev1.SecretInterface, name string) error {
	_, err := secrets.Patch(ctx, name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
	if err == nil {
		err = secrets.Delete(ctx, name, metav1.DeleteOptions{})
	}
	return ignoreNotFound(err)
}

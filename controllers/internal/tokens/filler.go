package tokens

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// Filler writes a token, the CA bundle and the namespace into each Secret of the type
// kubernetes.io/service-account-token, and deletes the Secret if its ServiceAccount does not exist.
// It removes the name of a deleted Secret from the ServiceAccount.
type Filler struct {
	*secretLoop
	cfg    reconcile.Config
	issuer *token.Issuer
	ca     []byte

	references *reconcile.Loop[reference]
}

// reference is the entry for a deleted token Secret in a ServiceAccount's field secrets.
type reference struct{ namespace, account, secret string }

// NewFiller returns the controller. The CA bundle is PEM.
func NewFiller(cfg reconcile.Config, issuer *token.Issuer, ca []byte) (c *Filler, err error) {
	c = &Filler{cfg: cfg, issuer: issuer, ca: ca}
	c.references = reconcile.NewLoop(cfg, "serviceaccount-token-references", 1, c.removeReference)
	c.secretLoop, err = newSecretLoop(cfg, "serviceaccount-token", metav1.NamespaceAll, corev1.SecretTypeServiceAccountToken, c.sync)
	if err != nil {
		return nil, err
	}
	err = reconcile.Watch(c.Loop, c.secrets, func(old, new *corev1.Secret) {
		if new == nil {
			c.references.Add(reference{old.Namespace, old.Annotations[corev1.ServiceAccountNameKey], old.Name})
		}
	})
	if err != nil {
		return nil, err
	}
	return c, reconcile.Watch(c.Loop, cfg.Informers.Core().V1().ServiceAccounts().Informer(), func(old, new *corev1.ServiceAccount) {
		if old == nil || new != nil && new.UID == old.UID {
			return
		}
		for _, s := range informer.ByIndex[corev1.Secret](c.secrets.GetIndexer(), cache.NamespaceIndex, old.Namespace) {
			if s.Annotations[corev1.ServiceAccountNameKey] == old.Name {
				c.Add(cache.MetaObjectToName(s))
			}
		}
	})
}

// Run works until ctx ends.
func (c *Filler) Run(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return c.secretLoop.Run(ctx) })
	group.Go(func() error { return c.references.Run(ctx) })
	return group.Wait()
}

func (c *Filler) removeReference(ctx context.Context, r reference) error {
	core := c.cfg.Client.CoreV1()
	account, err := core.ServiceAccounts(r.namespace).Get(ctx, r.account, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("get service account: %w", err)
	}
	listed := len(account.Secrets)
	account.Secrets = slices.DeleteFunc(account.Secrets, func(s corev1.ObjectReference) bool { return s.Name == r.secret })
	if len(account.Secrets) == listed {
		return nil
	}
	// The Secret may have been created again.
	if _, err := core.Secrets(r.namespace).Get(ctx, r.secret, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err
	}
	_, err = core.ServiceAccounts(r.namespace).Update(ctx, account, metav1.UpdateOptions{})
	return err
}

func (c *Filler) sync(ctx context.Context, s *corev1.Secret) error {
	if s.DeletionTimestamp != nil {
		return nil
	}
	// A live read: the cache may lack an account that was created just before its Secret.
	account, err := c.cfg.Client.CoreV1().ServiceAccounts(s.Namespace).Get(ctx, s.Annotations[corev1.ServiceAccountNameKey], metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && !belongsTo(s, account) {
		c.cfg.Recorder.Eventf(s, corev1.EventTypeWarning, "ServiceAccountNotFound",
			"deleting the token Secret, because the ServiceAccount %s that it was made for does not exist", s.Annotations[corev1.ServiceAccountNameKey])
		return deleteUnchanged(ctx, c.cfg.Client, s)
	} else if err != nil {
		return fmt.Errorf("get service account: %w", err)
	}
	missing, err := c.missingData(s, account)
	if len(missing) == 0 {
		return err
	}
	s = s.DeepCopy()
	s.Annotations[corev1.ServiceAccountUIDKey] = string(account.UID)
	if s.Data == nil {
		s.Data = map[string][]byte{}
	}
	maps.Copy(s.Data, missing)
	_, err = c.cfg.Client.CoreV1().Secrets(s.Namespace).Update(ctx, s, metav1.UpdateOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the token: %w", err)
	}
	return nil
}

// missingData returns the entries that must be written to the Secret.
func (c *Filler) missingData(s *corev1.Secret, account *corev1.ServiceAccount) (map[string][]byte, error) {
	missing := map[string][]byte{}
	if len(c.ca) > 0 && !bytes.Equal(s.Data[corev1.ServiceAccountRootCAKey], c.ca) {
		missing[corev1.ServiceAccountRootCAKey] = c.ca
	}
	if len(s.Data[corev1.ServiceAccountNamespaceKey]) == 0 {
		missing[corev1.ServiceAccountNamespaceKey] = []byte(s.Namespace)
	}
	if len(s.Data[corev1.ServiceAccountTokenKey]) == 0 {
		text, err := c.issuer.IssueLegacy(token.Legacy{Namespace: s.Namespace, Account: account.Name, AccountUID: string(account.UID), Secret: s.Name})
		if err != nil {
			return nil, fmt.Errorf("sign the token: %w", err)
		}
		missing[corev1.ServiceAccountTokenKey] = []byte(text)
	}
	return missing, nil
}

// belongsTo is false if the Secret was made for an earlier account of the same name.
func belongsTo(s *corev1.Secret, account *corev1.ServiceAccount) bool {
	uid := s.Annotations[corev1.ServiceAccountUIDKey]
	return uid == "" || uid == string(account.UID)
}

package certificate

import (
	"context"
	"fmt"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	certificateslisters "k8s.io/client-go/listers/certificates/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/pki"
)

const workers = 2

// Controller approves, signs and deletes CertificateSigningRequests.
type Controller struct {
	reconcile.Config
	authority *pki.Authority
	loop      *reconcile.Loop[cache.ObjectName]
	requests  certificateslisters.CertificateSigningRequestLister
}

// New registers the controller with the informers. Without an authority nothing is signed.
func New(cfg reconcile.Config, authority *pki.Authority) (*Controller, error) {
	source := cfg.Informers.Certificates().V1().CertificateSigningRequests()
	c := &Controller{Config: cfg, authority: authority, requests: source.Lister()}
	c.loop = reconcile.NewLoop(cfg, "certificate", workers, c.reconcile)
	return c, reconcile.Watch(c.loop, source.Informer(), func(_, new *certificatesv1.CertificateSigningRequest) {
		if new != nil {
			c.loop.Add(cache.MetaObjectToName(new))
		}
	})
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	r, err := c.requests.Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if end, ok := expiry(r); ok {
		left := time.Until(end)
		if left <= 0 {
			err := c.Client.CertificatesV1().CertificateSigningRequests().Delete(ctx, r.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &r.UID}})
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("remove an old request: %w", err)
			}
			return nil
		}
		c.loop.AddAfter(key, left)
	}
	if done, err := c.approve(ctx, r); done || err != nil {
		return err
	}
	return c.sign(ctx, r)
}

func (c *Controller) approve(ctx context.Context, r *certificatesv1.CertificateSigningRequest) (done bool, err error) {
	for _, right := range rights(r) {
		question := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
			User: r.Spec.Username, UID: r.Spec.UID, Groups: r.Spec.Groups, Extra: map[string]authorizationv1.ExtraValue{},
			ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "create", Group: certificatesv1.GroupName, Resource: "certificatesigningrequests", Subresource: right},
		}}
		for key, values := range r.Spec.Extra {
			question.Spec.Extra[key] = authorizationv1.ExtraValue(values)
		}
		answer, err := c.Client.AuthorizationV1().SubjectAccessReviews().Create(ctx, question, metav1.CreateOptions{})
		if err != nil {
			return false, fmt.Errorf("may %s have the certificate? %w", r.Spec.Username, err)
		}
		if !answer.Status.Allowed {
			continue
		}
		if manual, err := c.needsPerson(ctx, r); manual || err != nil {
			return false, err
		}
		whose := ""
		if right == "selfnodeclient" {
			whose = "self "
		}
		decided := r.DeepCopy()
		decided.Status.Conditions = append(decided.Status.Conditions, certificatesv1.CertificateSigningRequestCondition{
			Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue, Reason: "AutoApproved",
			Message: "Auto approving " + whose + "kubelet client certificate after SubjectAccessReview.",
		})
		if _, err := c.Client.CertificatesV1().CertificateSigningRequests().UpdateApproval(ctx, r.Name, decided, metav1.UpdateOptions{}); err != nil {
			return false, fmt.Errorf("approve: %w", err)
		}
		return true, nil // the update queues the request again, for signing
	}
	return false, nil
}

func (c *Controller) sign(ctx context.Context, r *certificatesv1.CertificateSigningRequest) error {
	request, order, refusal := order(r)
	if c.authority == nil || request == nil && refusal == nil {
		return nil
	}
	answered := r.DeepCopy()
	if refusal != nil {
		answered.Status.Conditions = append(answered.Status.Conditions, certificatesv1.CertificateSigningRequestCondition{
			Type: certificatesv1.CertificateFailed, Status: corev1.ConditionTrue, Reason: "SignerValidationFailure", Message: refusal.Error(),
		})
	} else {
		var err error
		if answered.Status.Certificate, err = c.authority.Sign(request, order, time.Now()); err != nil {
			return err
		}
	}
	if _, err := c.Client.CertificatesV1().CertificateSigningRequests().UpdateStatus(ctx, answered, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the certificate: %w", err)
	}
	c.Logger.Info("certificate controller answered a signing request", "request", r.Name, "signer", r.Spec.SignerName, "user", r.Spec.Username, "refusal", refusal)
	return nil
}

package rest

import (
	"fmt"
	"net/http"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/internal/token"
)

var tokenRequestKind = authenticationv1.SchemeGroupVersion.WithKind("TokenRequest")

// Lifetimes of service account tokens.
const (
	tokenLifetime    = time.Hour
	minTokenLifetime = 10 * time.Minute
)

// token issues a token for a service account, bound to a pod if the client names one: it ends with the pod.
func (c *call) token() error {
	if c.api.Tokens == nil {
		return apierrors.NewServiceUnavailable("this server issues no tokens")
	}
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.r.URL.Query(), o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	req := &authenticationv1.TokenRequest{}
	if err := c.decode(req, tokenRequestKind, o.FieldValidation); err != nil {
		return err
	}
	account, err := c.stored("serviceaccounts", c.Namespace, c.Name)
	if err != nil {
		return err
	}
	sa, err := account.Decoded()
	if err != nil {
		return err
	}
	if err := checkTokenRequest(req, sa.GetName(), sa.GetNamespace(), sa.GetUID()); err != nil {
		return err
	}
	if err := c.api.Writer.AdmitSent(c.context(), c.target(o.DryRun, ""), req); err != nil {
		return err
	}
	binding := token.Binding{Namespace: c.Namespace, ServiceAccount: token.Reference{Name: c.Name, UID: string(sa.GetUID())}}
	if ref := req.Spec.BoundObjectRef; ref != nil {
		if binding.Pod, err = c.boundPod(ref); err != nil {
			return err
		}
	}
	now, lifetime := time.Now(), tokenLifetime
	if s := req.Spec.ExpirationSeconds; s != nil {
		lifetime = time.Duration(*s) * time.Second
	}
	raw, err := c.api.Tokens.Issue(binding, req.Spec.Audiences, now, lifetime)
	if err != nil {
		return fmt.Errorf("issue a token: %w", err)
	}
	seconds := int64(lifetime / time.Second)
	req.Name, req.Namespace, req.UID = c.Name, c.Namespace, sa.GetUID()
	req.CreationTimestamp = metav1.NewTime(now)
	req.Spec.ExpirationSeconds = &seconds
	req.Status = authenticationv1.TokenRequestStatus{Token: raw, ExpirationTimestamp: metav1.NewTime(now.Add(lifetime))}
	return c.value(http.StatusCreated, req, tokenRequestKind)
}

func checkTokenRequest(req *authenticationv1.TokenRequest, name, namespace string, uid types.UID) error {
	var errs field.ErrorList
	meta, spec := field.NewPath("metadata"), field.NewPath("spec")
	if req.Name != "" && req.Name != name {
		errs = append(errs, field.Invalid(meta.Child("name"), req.Name, "must match the service account name if specified"))
	}
	if req.Namespace != "" && req.Namespace != namespace {
		errs = append(errs, field.Invalid(meta.Child("namespace"), req.Namespace, "must match the service account namespace if specified"))
	}
	if s := req.Spec.ExpirationSeconds; s != nil {
		switch {
		case *s < int64(minTokenLifetime/time.Second):
			errs = append(errs, field.Invalid(spec.Child("expirationSeconds"), *s, "may not specify a duration less than 10 minutes"))
		case *s > 1<<32:
			errs = append(errs, field.Invalid(spec.Child("expirationSeconds"), *s, "may not specify a duration larger than 2^32 seconds"))
		}
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(tokenRequestKind.GroupKind(), name, errs)
	}
	if req.UID != "" && req.UID != uid {
		return apierrors.NewConflict(authenticationv1.Resource("TokenRequest"), name,
			fmt.Errorf("the UID in the token request (%s) does not match the UID of the service account (%s)", req.UID, uid))
	}
	return nil
}

// boundPod finds the pod that a token shall end with.
func (c *call) boundPod(ref *authenticationv1.BoundObjectReference) (*token.Reference, error) {
	if ref.Kind != "Pod" || ref.APIVersion != "v1" {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("cannot bind token for serviceaccount %q to type %s/%s", c.Name, ref.APIVersion, ref.Kind))
	}
	o, err := c.stored("pods", c.Namespace, ref.Name)
	if err != nil {
		return nil, err
	}
	obj, err := o.Decoded()
	if err != nil {
		return nil, err
	}
	pod := obj.(*corev1.Pod)
	if pod.Spec.ServiceAccountName != c.Name {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("cannot bind token for serviceaccount %q to pod running with different serviceaccount name.", c.Name))
	}
	if ref.UID != "" && ref.UID != pod.UID {
		return nil, apierrors.NewConflict(corev1.Resource("pods"), ref.Name,
			fmt.Errorf("the UID in the bound object reference (%s) does not match the UID in record. The object might have been deleted and then recreated", ref.UID))
	}
	return &token.Reference{Name: pod.Name, UID: string(pod.UID)}, nil
}

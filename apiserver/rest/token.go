package rest

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/token"
)

var tokenRequestKind = authenticationv1.SchemeGroupVersion.WithKind("TokenRequest")

// Lifetimes of service account tokens.
const (
	tokenLifetime    = time.Hour
	minTokenLifetime = 10 * time.Minute
)

// token implements TokenRequest: it issues a service account token, optionally bound to a pod,
// secret or node.
func (c *call) token() error {
	if c.api.Tokens == nil {
		return apierrors.NewServiceUnavailable("this server has no service account token issuer")
	}
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	req := &authenticationv1.TokenRequest{}
	if err := c.decode(req, tokenRequestKind, o.FieldValidation); err != nil {
		return err
	}
	sa, err := c.stored("serviceaccounts", c.Namespace, c.Name)
	if err != nil {
		return err
	}
	// An account is replaced to revoke its tokens. A request that was authenticated before, and whose
	// body came late, must not get a token of the new one.
	if u := authn.UserFrom(c.context()); u != nil && u.Name == "system:serviceaccount:"+c.Namespace+":"+c.Name && u.UID != "" && u.UID != string(sa.GetUID()) {
		return apierrors.NewUnauthorized("the service account has been replaced")
	}
	if err := c.admit(admission.Create, tokenRequestKind, req, o.DryRun); err != nil {
		return err
	}
	if err := checkTokenRequest(req, sa.GetName(), sa.GetNamespace(), sa.GetUID()); err != nil {
		return err
	}
	binding := token.Binding{Namespace: c.Namespace, ServiceAccount: token.Reference{Name: c.Name, UID: string(sa.GetUID())}}
	if ref := req.Spec.BoundObjectRef; ref != nil {
		if err := c.bindToken(&binding, ref); err != nil {
			return err
		}
	}
	now, lifetime := time.Now(), tokenLifetime
	if s := req.Spec.ExpirationSeconds; s != nil {
		lifetime = time.Duration(*s) * time.Second
	}
	raw, err := c.api.Tokens.Issue(binding, req.Spec.Audiences, now, c.extended(lifetime, &binding, req.Spec.Audiences))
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

// extended returns the actual lifetime of a token. As in Kubernetes, the token injected into pods
// is valid for longer than the kubelet is told, because some programs read it only once. It is
// still invalidated with its pod.
func (c *call) extended(lifetime time.Duration, b *token.Binding, audiences []string) time.Duration {
	foreign := func(audience string) bool { return audience != c.api.Tokens.URL() }
	if !c.api.ExtendTokens || lifetime != admission.TokenSeconds*time.Second || b.Pod == nil || slices.ContainsFunc(audiences, foreign) {
		return lifetime
	}
	return 365 * 24 * time.Hour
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

// bindToken adds the object that the token is bound to.
func (c *call) bindToken(b *token.Binding, ref *authenticationv1.BoundObjectReference) error {
	resource := map[string]string{"Pod": "pods", "Secret": "secrets", "Node": "nodes"}[ref.Kind]
	if resource == "" || ref.APIVersion != "v1" {
		return apierrors.NewBadRequest(fmt.Sprintf("cannot bind token for serviceaccount %q to type %s/%s", c.Name, ref.APIVersion, ref.Kind))
	}
	obj, err := c.stored(resource, c.Namespace, ref.Name)
	if err != nil {
		return err
	}
	if ref.UID != "" && ref.UID != obj.GetUID() {
		return apierrors.NewConflict(corev1.Resource(resource), ref.Name,
			fmt.Errorf("the UID in the bound object reference (%s) does not match the UID in record. The object might have been deleted and then recreated", ref.UID))
	}
	bound := &token.Reference{Name: ref.Name, UID: string(obj.GetUID())}
	switch obj := obj.(type) {
	case *corev1.Secret:
		b.Secret = bound
	case *corev1.Node:
		b.Node = bound
	case *corev1.Pod:
		if obj.Spec.ServiceAccountName != c.Name {
			return apierrors.NewBadRequest(fmt.Sprintf("cannot bind token for serviceaccount %q to pod running with different serviceaccount name.", c.Name))
		}
		b.Pod = bound
		b.Node, err = c.nodeOf(obj)
	}
	return err
}

// nodeOf returns a reference to a pod's node. It is nil for an unscheduled pod, and has no UID if
// the node does not exist.
func (c *call) nodeOf(pod *corev1.Pod) (*token.Reference, error) {
	name := pod.Spec.NodeName
	if name == "" {
		return nil, nil
	}
	node, err := c.stored("nodes", "", name)
	if apierrors.IsNotFound(err) {
		return &token.Reference{Name: name}, nil
	}
	if err != nil {
		return nil, err
	}
	return &token.Reference{Name: name, UID: string(node.GetUID())}, nil
}

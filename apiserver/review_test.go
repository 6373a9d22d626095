package apiserver_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// These are the requests of kubectl auth can-i and kubectl auth whoami.
func TestWhatMayI(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := bind(t, ctx, s, "default", "view", "anna"); err != nil {
		t.Fatal(err)
	}
	anna := as(s, "anna", "dev")
	eventually(t, ctx, func() error { return second(anna.CoreV1().Pods("default").List(ctx, metav1.ListOptions{})) })

	for _, tc := range []struct {
		ask  authorizationv1.ResourceAttributes
		want bool
	}{
		{authorizationv1.ResourceAttributes{Namespace: "default", Verb: "list", Resource: "pods"}, true},
		{authorizationv1.ResourceAttributes{Namespace: "default", Verb: "get", Resource: "pods", Subresource: "log"}, true},
		{authorizationv1.ResourceAttributes{Namespace: "default", Verb: "delete", Resource: "pods"}, false},
		{authorizationv1.ResourceAttributes{Verb: "list", Resource: "pods"}, false},
		{authorizationv1.ResourceAttributes{Namespace: "default", Verb: "*", Group: "*", Resource: "*"}, false},
	} {
		own := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &tc.ask}}
		own, err := anna.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx, own, metav1.CreateOptions{})
		if err != nil || own.Status.Allowed != tc.want {
			t.Errorf("may anna %+v: %+v, %v", tc.ask, own.Status, err)
		}
		spec := authorizationv1.SubjectAccessReviewSpec{User: "anna", ResourceAttributes: &tc.ask}
		other, err := s.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
		if err != nil || other.Status.Allowed != tc.want {
			t.Errorf("may anna %+v, asks another: %+v, %v", tc.ask, other.Status, err)
		}
		if tc.ask.Namespace == "" {
			continue
		}
		local, err := s.AuthorizationV1().LocalSubjectAccessReviews("default").Create(ctx, &authorizationv1.LocalSubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
		if err != nil || local.Status.Allowed != tc.want {
			t.Errorf("may anna %+v, asks another in the namespace: %+v, %v", tc.ask, local.Status, err)
		}
	}
	if err := second(anna.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{}, metav1.CreateOptions{})); !apierrors.IsForbidden(err) {
		t.Errorf("anna asks about others: %v", err)
	}
	err := second(s.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{}, metav1.CreateOptions{}))
	if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "exactly one of nonResourceAttributes or resourceAttributes must be specified") {
		t.Errorf("a question about nothing: %v", err)
	}

	list := &authorizationv1.SelfSubjectRulesReview{Spec: authorizationv1.SelfSubjectRulesReviewSpec{Namespace: "default"}}
	if list, err = anna.AuthorizationV1().SelfSubjectRulesReviews().Create(ctx, list, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(list.Status.ResourceRules, func(r authorizationv1.ResourceRule) bool { return slices.Contains(r.Resources, "pods") }) ||
		len(list.Status.NonResourceRules) == 0 || list.Status.Incomplete {
		t.Errorf("anna's rules are %+v", list.Status)
	}
	me, err := anna.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	if err != nil || me.Status.UserInfo.Username != "anna" || !slices.Equal(me.Status.UserInfo.Groups, []string{"dev", authn.Authenticated}) {
		t.Errorf("anna is %+v, %v", me, err)
	}
}

// A webhook or an aggregated server looks up the user of a token that it received.
func TestTokenReview(t *testing.T) {
	issuer := newIssuer(t, "https://issuer")
	alive := func(context.Context, token.Binding) bool { return true }
	s := apitest.Start(t, func(c *apiserver.Config) {
		c.Authenticate = authn.Union(authn.InProcess, authn.ServiceAccount(issuer, alive))
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	issue := func(audiences ...string) string {
		raw, err := issuer.Issue(token.Binding{Namespace: "shop", ServiceAccount: token.Reference{Name: "web", UID: "1"}}, audiences, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	for _, tc := range []struct {
		name, token     string
		audiences, want []string // want is nil where the token is not valid
	}{
		{"for the API", issue(), nil, []string{"https://issuer"}},
		{"for another", issue("vault"), nil, nil},
		{"for the one who asks", issue("vault", "x"), []string{"vault", "y"}, []string{"vault"}},
		{"for the API, asked by another", issue(), []string{"vault"}, nil},
		{"none at all", "x", nil, nil},
	} {
		r := &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: tc.token, Audiences: tc.audiences}}
		r, err := s.AuthenticationV1().TokenReviews().Create(ctx, r, metav1.CreateOptions{})
		if err != nil {
			t.Errorf("%s: %v", tc.name, err)
			continue
		}
		if r.Status.Authenticated != (tc.want != nil) || !slices.Equal(r.Status.Audiences, tc.want) ||
			tc.want != nil && r.Status.User.Username != "system:serviceaccount:shop:web" || tc.want == nil && r.Status.Error == "" {
			t.Errorf("%s: %+v", tc.name, r.Status)
		}
	}
}

func TestReviewIsNoTable(t *testing.T) {
	s := apitest.Start(t)
	const table = "application/json;as=Table;v=v1;g=meta.k8s.io"
	for accept, want := range map[string]int{table: 406, table + ",application/json": 201} {
		var code int
		s.AuthenticationV1().RESTClient().Post().Resource("selfsubjectreviews").SetHeader("Accept", accept).
			Body(&authenticationv1.SelfSubjectReview{}).Do(t.Context()).StatusCode(&code)
		if code != want {
			t.Errorf("%s: %d, want %d", accept, code, want)
		}
	}
}

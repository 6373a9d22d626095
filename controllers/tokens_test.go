package controllers

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/keyutil"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/token"
)

// filledSecrets describes a namespace's Secrets by name, with the number of their entries.
func filledSecrets(k *apitest.Server, namespace string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		list, err := k.CoreV1().Secrets(namespace).List(ctx, metav1.ListOptions{})
		var all []string
		for _, s := range list.Items {
			all = append(all, fmt.Sprint(s.Name, ":", len(s.Data)))
		}
		return strings.Join(all, " "), err
	}
}

func TestServiceAccountTokenSecret(t *testing.T) {
	key, err := keyutil.MakeEllipticPrivateKeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := token.NewIssuer("https://issuer", key)
	if err != nil {
		t.Fatal(err)
	}
	k := apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	runSelected(t, k, Config{Selection: []string{tokenController}, Tokens: issuer, CA: []byte("bundle")})
	const (
		namespace = "/api/v1/namespaces/default"
		secret    = `{"metadata":{"name":%q,"annotations":{"kubernetes.io/service-account.name":%q}},"type":"kubernetes.io/service-account-token"}`
	)
	read := func() (raw, lastUsed string) {
		shows(t, "ci:3", filledSecrets(k, "default"))
		s, err := k.CoreV1().Secrets("default").Get(t.Context(), "ci", metav1.GetOptions{})
		if err != nil || string(s.Data["ca.crt"]) != "bundle" || string(s.Data["namespace"]) != "default" {
			t.Fatalf("the Secret is %v: %v", s, err)
		}
		return string(s.Data["token"]), s.Labels[token.LastUsedLabel]
	}
	user := func(raw string) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) {
			r := (&http.Request{Header: http.Header{"Authorization": {"Bearer " + raw}}}).WithContext(ctx)
			if u, _ := k.AuthenticateLegacyToken(r); u != nil {
				return u.Name, nil
			}
			return "rejected", nil
		}
	}
	send(t, k, "POST", namespace+"/serviceaccounts", `{"metadata":{"name":"robot"}}`)
	send(t, k, "POST", namespace+"/secrets", fmt.Sprintf(secret, "ci", "robot"))
	send(t, k, "POST", namespace+"/secrets", fmt.Sprintf(secret, "stray", "nobody"))
	first, _ := read()
	shows(t, "used", func(ctx context.Context) (string, error) {
		if name, _ := user(first)(ctx); name != "system:serviceaccount:default:robot" {
			return name, nil
		}
		if _, lastUsed := read(); lastUsed == "" {
			return "no label", nil
		}
		return "used", nil
	})
	if _, err := issuer.Verify(first, time.Now()); err == nil {
		t.Error("the token passes as a bound token, which would outlive its Secret")
	}

	send(t, k, "PATCH", namespace+"/secrets/ci", `{"data":{"token":null}}`)
	second, _ := read()
	shows(t, "rejected", user(first))
	shows(t, "system:serviceaccount:default:robot", user(second))

	send(t, k, "PATCH", namespace+"/secrets/ci", `{"metadata":{"labels":{"`+token.InvalidSinceLabel+`":"2020-01-01"}}}`)
	shows(t, "rejected", user(second))
	send(t, k, "PATCH", namespace+"/secrets/ci", `{"metadata":{"labels":null}}`)
	shows(t, "system:serviceaccount:default:robot", user(second))

	send(t, k, "PATCH", namespace+"/serviceaccounts/robot", `{"secrets":[{"name":"old"},{"name":"ci"}]}`)
	send(t, k, "POST", namespace+"/secrets", fmt.Sprintf(secret, "old", "robot"))
	shows(t, "ci:3 old:3", filledSecrets(k, "default"))
	send(t, k, "DELETE", namespace+"/secrets/old", `{}`)
	shows(t, "1", func(ctx context.Context) (string, error) {
		account, err := k.CoreV1().ServiceAccounts("default").Get(ctx, "robot", metav1.GetOptions{})
		return fmt.Sprint(len(account.Secrets)), err
	})

	send(t, k, "DELETE", namespace+"/serviceaccounts/robot", `{}`)
	shows(t, "rejected", user(second))
	shows(t, "", filledSecrets(k, "default"))
}

func TestExpiredBootstrapTokensAreDeleted(t *testing.T) {
	k := apitest.Start(t)
	runSelected(t, k, Config{Selection: []string{"tokencleaner"}})
	in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339) }
	const secret = `{"metadata":{"name":%q},"type":%q,"stringData":{"expiration":%q}}`
	send(t, k, "POST", "/api/v1/namespaces/kube-system/secrets", fmt.Sprintf(secret, "opaque", "Opaque", in(-time.Hour)))
	for name, expiration := range map[string]string{
		"past": in(-time.Hour), "soon": in(2 * time.Second), "later": in(time.Hour), "never": "", "typo": "tomorrow",
	} {
		send(t, k, "POST", "/api/v1/namespaces/kube-system/secrets", fmt.Sprintf(secret, name, "bootstrap.kubernetes.io/token", expiration))
	}
	shows(t, "later:1 never:1 opaque:1 typo:1", filledSecrets(k, "kube-system"))
}

package authn

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/pki"
)

func TestFirst(t *testing.T) {
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := token.NewIssuer("https://cluster", ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(account string) string {
		raw, err := issuer.Issue(token.Binding{Namespace: "shop", ServiceAccount: token.Reference{Name: account}}, nil, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return "Bearer " + raw
	}
	alive := func(_ context.Context, b token.Binding) bool { return b.ServiceAccount.Name != "deleted" }
	authenticate := Union(InProcess, Certificate, ServiceAccount(issuer, alive))

	for _, tc := range []struct {
		name          string
		certificateOf string
		authorization string
		want          string // "" for a refusal
	}{
		{name: "nobody", want: "system:anonymous"},
		{name: "certificate", certificateOf: "anna", want: "anna"},
		{name: "certificate before token", certificateOf: "anna", authorization: issue("web"), want: "anna"},
		{name: "service account", authorization: issue("web"), want: "system:serviceaccount:shop:web"},
		{name: "deleted service account", authorization: issue("deleted")},
		{name: "not a token", authorization: "Bearer x"},
		{name: "another scheme", authorization: "Basic eDp5", want: "system:anonymous"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := httptest.NewRequest("GET", "/", nil)
			if tc.certificateOf != "" {
				chain := []*x509.Certificate{{NotAfter: time.Now().Add(time.Hour), Subject: pkix.Name{CommonName: tc.certificateOf, Organization: []string{"staff"}}}}
				r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{chain}}
			}
			if tc.authorization != "" {
				r.Header.Set("Authorization", tc.authorization)
			}
			u, err := authenticate(r)
			if tc.want == "" {
				if !errors.Is(err, ErrInvalid) {
					t.Fatalf("got %v, %v; want ErrInvalid", u, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if u.Name != tc.want {
				t.Errorf("got %s, want %s", u.Name, tc.want)
			}
		})
	}
}

// The API server rejects its own kubelet client certificate, because a node could report a master's
// address as its own.
func TestKubeletClientIsNobody(t *testing.T) {
	holder := func(name string) *http.Request {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{NotAfter: time.Now().Add(time.Hour), Subject: pkix.Name{CommonName: name, Organization: []string{Masters}}}}}}
		return r
	}
	if u, err := Certificate(holder(KubeletClient)); u != nil || !errors.Is(err, ErrInvalid) {
		t.Errorf("it is %v, %v", u, err)
	}
	if u, err := Certificate(holder("admin")); err != nil || u.Name != "admin" {
		t.Errorf("the administrator is %v, %v", u, err)
	}
}

func TestConnectionDoesNotOutliveItsCertificates(t *testing.T) {
	good, old := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}, &x509.Certificate{NotAfter: time.Now().Add(-time.Second)}
	good.Subject.CommonName, old.Subject.CommonName = "anna", "anna"
	for _, chain := range [][]*x509.Certificate{{old, good}, {good, old}} {
		r := &http.Request{TLS: &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{chain}}}
		if u, err := Certificate(r); !errors.Is(err, ErrInvalid) {
			t.Errorf("got %v, %v", u, err)
		}
	}
}

func TestFor(t *testing.T) {
	var asked []string
	others := ForAudience("here", func(r *http.Request) (*User, error) {
		asked = Audiences(r.Context())
		return &User{Name: "anna", Audiences: strings.Fields(r.Header.Get("For"))}, nil
	})
	for _, tc := range []struct {
		meant string
		known bool
	}{{"here", true}, {"there here", true}, {"", true}, {"there", false}} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("For", tc.meant)
		if u, err := others(r); (u != nil) != tc.known || (err == nil) != tc.known || !slices.Equal(asked, []string{"here"}) {
			t.Errorf("for %q: %v, %v; asked for %v", tc.meant, u, err, asked)
		}
		if u, err := others(r.WithContext(WithAudiences(r.Context(), []string{"there"}))); (u != nil) != strings.Contains(tc.meant, "there") || !slices.Equal(asked, []string{"there"}) {
			t.Errorf("somebody asks about there: %v, %v; asked for %v", u, err, asked)
		}
	}
}

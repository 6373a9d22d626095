package webhook

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

// reviewer returns a reviewer whose webhook is a function from the review object to its status.
// asked counts the calls.
func reviewer(t *testing.T, answer func(question map[string]any) any) (r *Reviewer, asked *atomic.Int32) {
	t.Helper()
	asked = &atomic.Int32{}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		var question map[string]any
		if err := json.NewDecoder(r.Body).Decode(&question); err != nil || r.Header.Get("Authorization") != "Bearer server" {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		question["status"] = answer(question)
		json.NewEncoder(w).Encode(question)
	}))
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "config")
	authority := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	text := `{"apiVersion": "v1", "kind": "Config", "current-context": "c", "clusters": [{"name": "s", "cluster": {"server": "` + server.URL + `/review", "certificate-authority-data": "` + authority + `"}}],
		"users": [{"name": "u", "user": {"token": "server"}}], "contexts": [{"name": "c", "context": {"cluster": "s", "user": "u"}}]}`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := NewReviewer(file)
	if err != nil {
		t.Fatal(err)
	}
	return r, asked
}

func TestUsers(t *testing.T) {
	for _, version := range []string{"v1", "v1beta1"} {
		r, asked := reviewer(t, func(question map[string]any) any {
			switch token := question["spec"].(map[string]any)["token"]; {
			case question["apiVersion"] != "authentication.k8s.io/"+version, token == "unlucky":
				return map[string]any{"error": "the directory does not answer"}
			case token != "good":
				return map[string]any{"authenticated": false}
			}
			return map[string]any{"authenticated": true, "user": map[string]any{"username": "anna", "groups": []string{"dev"}, "extra": map[string]any{"a": []string{"b"}}}}
		})
		authenticate, err := r.Authenticator(version, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ask := func(token string) (*authn.User, error) {
			request := httptest.NewRequest("GET", "/", nil)
			if token != "" {
				request.Header.Set("Authorization", "Bearer "+token)
			}
			return authenticate(request)
		}
		for range 2 {
			if u, err := ask("good"); err != nil || u.Name != "anna" || !u.In("dev") || !u.In(authn.Authenticated) || u.Extra["a"][0] != "b" {
				t.Errorf("%s: a good token is of %+v, error %v", version, u, err)
			}
			for _, token := range []string{"bad", "unlucky"} {
				if u, err := ask(token); u != nil || !errors.Is(err, authn.ErrInvalid) {
					t.Errorf("%s: a %s token is of %+v, error %v", version, token, u, err)
				}
			}
			if u, err := ask(""); u != nil || err != nil {
				t.Errorf("%s: no token: %v, %v", version, u, err)
			}
		}
		if n := asked.Load(); n != 4 {
			t.Errorf("%s: asked %d times, want once for each token, and again where that failed", version, n)
		}
	}
	if _, err := (&Reviewer{}).Authenticator("v2", 0); err == nil {
		t.Error("a version that does not exist was accepted")
	}
}

func TestRights(t *testing.T) {
	for version, groups := range map[string]string{"v1": "groups", "v1beta1": "group"} {
		r, asked := reviewer(t, func(question map[string]any) any {
			spec := question["spec"].(map[string]any)
			of, _ := spec["resourceAttributes"].(map[string]any)
			return map[string]any{"allowed": spec[groups] != nil && of["verb"] == "get" && of["resource"] == "pods", "reason": "I say so"}
		})
		rights, err := r.Authorizer(version, time.Hour, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		anna := &authn.User{Name: "anna", Groups: []string{"dev"}}
		for range 2 {
			if ok, reason := rights.Allowed(authz.Attributes{User: anna, Verb: "get", Resource: "pods", Namespace: "shop"}); !ok || reason != "I say so" {
				t.Errorf("%s: get pods: %v, %s", version, ok, reason)
			}
			if ok, _ := rights.Allowed(authz.Attributes{User: anna, Verb: "delete", Resource: "pods", Namespace: "shop"}); ok {
				t.Errorf("%s: delete pods is allowed", version)
			}
		}
		if n := asked.Load(); n != 2 {
			t.Errorf("%s: asked %d times, want once for each right", version, n)
		}
	}
}

// A webhook without a valid response allows nothing, and the failure is not cached.
func TestNobodyAnswers(t *testing.T) {
	r, asked := reviewer(t, func(map[string]any) any { return "nonsense" })
	rights, err := r.Authorizer("v1", time.Hour, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if ok, reason := rights.Allowed(authz.Attributes{User: authn.Anonymous, Verb: "get", Path: "/x"}); ok || !strings.Contains(reason, "webhook call failed") {
			t.Errorf("allowed: %v, %s", ok, reason)
		}
	}
	if n := asked.Load(); n != 2 {
		t.Errorf("asked %d times", n)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.review(ctx, struct{}{}, &struct{}{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a question that nobody waits for: %v", err)
	}
}

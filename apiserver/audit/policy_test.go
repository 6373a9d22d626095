package audit

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
)

func policyFrom(t *testing.T, text string) (*policy, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "policy.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return readPolicy(Config{PolicyFile: file, Logger: slog.New(slog.DiscardHandler)})
}

const header = "apiVersion: audit.k8s.io/v1\nkind: Policy\n"

// The first matching rule decides.
func TestPolicy(t *testing.T) {
	p, err := policyFrom(t, header+`
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, users: ["system:kube-proxy"], verbs: [watch], resources: [{group: "", resources: [endpoints, services]}]}
- {level: None, userGroups: ["system:authenticated"], nonResourceURLs: ["/api*", "/version"]}
- {level: Request, resources: [{group: "", resources: [configmaps]}], namespaces: [kube-system], omitManagedFields: false}
- {level: Metadata, resources: [{group: "", resources: [secrets, configmaps]}]}
- {level: Metadata, resources: [{group: "", resources: ["pods/log", "*/status"]}]}
- {level: Metadata, resources: [{group: apps, resources: ["deployments/*"], resourceNames: [web]}]}
- {level: RequestResponse, omitStages: [ResponseStarted], resources: [{group: "*"}]}
`)
	if err != nil {
		t.Fatal(err)
	}
	anna := &authn.User{Name: "anna", Groups: []string{authn.Authenticated}}
	for _, tc := range []struct {
		what authz.Attributes
		want audit.Level
	}{
		{authz.Attributes{User: &authn.User{Name: "system:kube-proxy"}, Verb: "watch", Resource: "services"}, audit.LevelNone},
		{authz.Attributes{User: &authn.User{Name: "system:kube-proxy"}, Verb: "get", Resource: "services"}, audit.LevelRequestResponse},
		{authz.Attributes{User: anna, Verb: "get", Path: "/apis/apps"}, audit.LevelNone},
		{authz.Attributes{User: anna, Verb: "get", Path: "/metrics"}, audit.LevelNone},
		{authz.Attributes{User: anna, Verb: "get", Resource: "configmaps", Namespace: "kube-system"}, audit.LevelRequest},
		{authz.Attributes{User: anna, Verb: "get", Resource: "configmaps", Namespace: "default"}, audit.LevelMetadata},
		{authz.Attributes{User: anna, Verb: "get", Resource: "pods", Subresource: "log"}, audit.LevelMetadata},
		{authz.Attributes{User: anna, Verb: "get", Resource: "nodes", Subresource: "status"}, audit.LevelMetadata},
		{authz.Attributes{User: anna, Verb: "get", Group: "apps", Resource: "deployments", Name: "web"}, audit.LevelMetadata},
		{authz.Attributes{User: anna, Verb: "get", Group: "apps", Resource: "deployments", Subresource: "scale", Name: "web"}, audit.LevelMetadata},
		{authz.Attributes{User: anna, Verb: "get", Group: "apps", Resource: "deployments", Name: "db"}, audit.LevelRequestResponse},
	} {
		if got := p.decide(&Request{Attributes: tc.what}); got.level != tc.want {
			t.Errorf("%+v: %s, want %s", tc.what, got.level, tc.want)
		}
	}
	d := p.decide(&Request{Attributes: authz.Attributes{User: anna, Resource: "pods"}})
	if !slices.Equal(d.omitStages, []audit.Stage{audit.StageRequestReceived, audit.StageResponseStarted}) || !d.omitManagedFields {
		t.Errorf("stages and fields of the policy and the rule do not add up: %+v", d)
	}
	if p.decide(&Request{Attributes: authz.Attributes{User: anna, Resource: "configmaps", Namespace: "kube-system"}}).omitManagedFields {
		t.Error("a rule's omitManagedFields does not win")
	}
}

func TestPolicyErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                                      "kind: Policy",
		header:                                  "no rules",
		header + "rules: [{level: Everything}]": `line 3: rules[0].level: Unsupported value: "Everything"`,
		"apiVersion: audit.k8s.io/v1\nkind: Event\n": "kind: Policy",
	} {
		if _, err := policyFrom(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", text, err, want)
		}
	}
}

// A rule whose only condition is misspelt matches every request.
func TestMisspeltKeyIsLogged(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy.yaml")
	if err := os.WriteFile(file, []byte(header+"rules:\n- level: None\n  user: [probe]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	_, err := readPolicy(Config{PolicyFile: file, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if want := `line 5: unknown key \"user\": did you mean \"users\"?`; err != nil || !strings.Contains(log.String(), want) {
		t.Errorf("got %v and the log %q, want %s", err, &log, want)
	}
}

package apiserver_test

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/jsonpath"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
)

// TestTranscripts sends the requests of each file in testdata to a server of its own. Commands:
//
//	start [on=(PLUGIN,...)] [off=(PLUGIN,...)]   restarts the server on the same store
//	grant USER                                   gives a user the rules that follow, everywhere
//	METHOD PATH [as=USER] [show=FIELD]           sends the YAML that follows, and prints the error or the field
//
// A path that does not begin with a slash is one in the namespace default. $PodUID is the UID of
// the last pod in a response, and likewise for every kind. Run with -rewrite after a change and
// review the difference.
func TestTranscripts(t *testing.T) {
	issuer := newIssuer(t, "https://example")
	datadriven.Walk(t, "testdata/transcripts", func(t *testing.T, path string) {
		s := &transcript{Server: apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })}
		datadriven.RunTest(t, path, s.run)
	})
}

type transcript struct {
	*apitest.Server
	uids map[string]string // by what stands for them
}

func (s *transcript) run(t *testing.T, d *datadriven.TestData) string {
	if _, err := s.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{}); err != nil { // from here on the server knows all that was written
		t.Fatal(err)
	}
	switch d.Cmd {
	case "start":
		on, _ := d.Arg("on")
		off, _ := d.Arg("off")
		plugins, err := admission.NewPlugins(on.Vals, off.Vals)
		if err != nil {
			return err.Error()
		}
		s.Server = apitest.Start(t, func(c *apiserver.Config) { c.KV, c.Plugins = s.KV, plugins })
		return "ok"
	case "grant":
		const rbac = "/apis/rbac.authorization.k8s.io/v1/"
		role := s.send(t, "", "post", rbac+"clusterroles", "metadata: {generateName: test-}\nrules:\n"+d.Input, "metadata.name")
		binding := "{metadata: {name: %s}, roleRef: {kind: ClusterRole, name: %[1]s}, subjects: [{kind: User, name: %q}]}"
		return s.send(t, "", "post", rbac+"clusterrolebindings", fmt.Sprintf(binding, role, d.CmdArgs[0].Key), "")
	}
	var user, show string
	d.MaybeScanArgs(t, "as", &user)
	d.MaybeScanArgs(t, "show", &show)
	manifest := d.Input
	for name, uid := range s.uids {
		manifest = strings.ReplaceAll(manifest, name, uid)
	}
	return s.send(t, user, d.Cmd, d.CmdArgs[0].Key, manifest, show)
}

func (s *transcript) send(t *testing.T, user, method, path, manifest, show string) string {
	by := s.Interface
	if strings.HasPrefix(user, "system:node:") {
		by = as(s.Server, user, authn.Nodes)
	} else if user != "" {
		by = as(s.Server, user)
	}
	if path[0] != '/' {
		path = "/api/v1/namespaces/default/" + path
	}
	body, err := yaml.YAMLToJSON([]byte(manifest))
	if err != nil {
		t.Fatal(err)
	}
	media := "application/json"
	if method == "patch" {
		media = string(types.MergePatchType)
	}
	result := by.CoreV1().RESTClient().Verb(strings.ToUpper(method)).AbsPath(path).
		SetHeader("Content-Type", media).SetHeader("Accept", "application/json").Body(body).Do(t.Context())
	if err := result.Error(); err != nil {
		return err.Error()
	}
	var answer unstructured.Unstructured
	if body, _ = result.Raw(); answer.UnmarshalJSON(body) == nil {
		if s.uids == nil {
			s.uids = map[string]string{}
		}
		s.uids["$"+answer.GetKind()+"UID"] = string(answer.GetUID())
	}
	if show == "" {
		return "ok"
	}
	var out strings.Builder
	field := jsonpath.New(show).AllowMissingKeys(true)
	if err := errors.Join(field.Parse("{."+show+"}"), field.Execute(&out, answer.Object)); err != nil {
		t.Fatal(err)
	}
	return cmp.Or(out.String(), "none")
}

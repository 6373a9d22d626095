package checkcli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"golang.org/x/text/encoding/unicode"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/manifest"
)

func write(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func check(t *testing.T, o Options) string {
	var out strings.Builder
	if o.Output == "" {
		o.Output = "text"
	}
	if err := Run(t.Context(), o, &out); err != nil && o.Output == "text" {
		fmt.Fprintln(&out, "error:", err)
	}
	return out.String()
}

func TestFiles(t *testing.T) {
	datadriven.RunTest(t, "testdata/files.txt", func(t *testing.T, d *datadriven.TestData) string {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "a.yaml"), "# a comment\n"+d.Input)
		return strings.ReplaceAll(check(t, Options{Files: []string{dir}}), dir+"/", "")
	})
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	const text = "---\r\napiVersion: v1\r\nkind: ConfigMap\r\nmetadata:\r\n  name: a\r\n---\r\n# nothing\r\n"
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	for content, want := range map[string]string{text: "1 work", "\ufeff" + text: "1 work", utf16: "1 work", "": "no object was read", "a: {{ .Values.a }}": "helm template"} {
		if got := check(t, Options{Files: []string{write(t, filepath.Join(t.TempDir(), "a.yml"), content)}}); !strings.Contains(got, want) {
			t.Errorf("%q: got %s", content, got)
		}
	}
	good := write(t, filepath.Join(t.TempDir(), "good.yaml"), text)
	for content, want := range map[string]string{
		strings.ReplaceAll(text+text, "\n", ""): "3 work", strings.ReplaceAll(text+text, "---", ""): "1 refused", "a: b: c": "1 refused",
	} {
		if got := check(t, Options{Files: []string{good, write(t, filepath.Join(t.TempDir(), "a.yml"), content)}}); !strings.Contains(got, want) {
			t.Errorf("%q beside a good file: got %s", content, got)
		}
	}
	if got := check(t, Options{Files: []string{"missing"}}); !strings.Contains(got, "does not exist") {
		t.Errorf("a missing file: %s", got)
	}
}

func TestCluster(t *testing.T) {
	config := apitest.Start(t).HTTP(t)
	objects, err := manifest.Parse([]byte(`# in use
{apiVersion: v1, kind: Service, metadata: {namespace: default, name: web}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Secret, metadata: {namespace: default, name: users}, stringData: {auth: "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: default, name: good, annotations: {AUTH: users}},
  spec: {ingressClassName: nginx, rules: [{host: a.test}], defaultBackend: {service: {name: web, port: {number: 80}}}}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: default, name: bad, annotations: {AUTH: missing}},
  spec: {ingressClassName: nginx, rules: [{host: b.test}], defaultBackend: {service: {name: web, port: {number: 80}}}}}`),
		"AUTH", "nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret")
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range objects {
		if _, err := manifest.Client(dynamic.NewForConfigOrDie(config), o).Create(t.Context(), o, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	kubeconfig := func(server string) string {
		return write(t, filepath.Join(t.TempDir(), "config"), `{"clusters": [{"name": "c", "cluster": {"server": "`+server+`"}}], "contexts": [{"name": "c", "context": {"cluster": "c"}}], "current-context": "c"}`)
	}
	var r report
	if err := json.Unmarshal([]byte(check(t, Options{Kubeconfig: kubeconfig(config.Host), Output: "json"})), &r); err != nil {
		t.Fatal(err)
	}
	if len(r.Findings) != 1 || r.Findings[0].Verdict != refused || r.Findings[0].Object != "Ingress default/bad" || !slices.Contains(r.Works, "Ingress default/good") {
		t.Errorf("got %s", &r)
	}
	if got := check(t, Options{Kubeconfig: kubeconfig(config.Host + "/nothing")}); !strings.Contains(got, "for its resources") {
		t.Errorf("a server that is no cluster: %s", got)
	}
}

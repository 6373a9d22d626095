package release

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/testing/charttest"
)

var everyWrite = flag.Bool("release.every-write", false, "kill the operations after each of their writes, not only after two")

// app has an object of its version, and hooks that Helm does not expect to find when it creates them.
func app(version string) charttest.Chart {
	return charttest.Chart{Name: "app", Version: version, Files: map[string]string{"templates/all.yaml": `
apiVersion: v1
kind: ConfigMap
metadata: {name: "only-{{ .Chart.Version }}"}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: { {{ .Values.key | default "valid" | quote }}: "" }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: hook
  annotations: {helm.sh/hook: "pre-install,post-upgrade,pre-delete", helm.sh/hook-delete-policy: hook-succeeded}
`}}
}

type site struct {
	*testing.T
	*apitest.Server
	api       *rest.Config
	namespace string
}

func (s site) request(version string) Request {
	return Request{Name: "app", Namespace: s.namespace, Owner: "default", Spec: helmapi.Spec{
		ChartContent: base64.StdEncoding.EncodeToString(app(version).Archive()), CreateNamespace: true, ServerSide: "false",
	}}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// run lets only a number of writes through, as if the process were killed then. -1 means all.
func (s site) run(r Request, writes int) (killed bool, _ error) {
	var count atomic.Int64
	api := rest.CopyConfig(s.api)
	api.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method != http.MethodGet && writes >= 0 && count.Add(1) > int64(writes) {
				return nil, errors.New("killed")
			}
			return next.RoundTrip(r)
		})
	})
	err := Run(s.Context(), api, r, slog.New(slog.DiscardHandler))
	return writes >= 0 && count.Load() > int64(writes), err
}

func (s site) must(r Request) {
	s.Helper()
	if _, err := s.run(r, -1); err != nil {
		s.Fatal(err)
	}
}

// state returns the names of the ConfigMaps, and the statuses of the revisions.
func (s site) state() (objects, statuses []string) {
	maps, err1 := s.CoreV1().ConfigMaps(s.namespace).List(s.Context(), metav1.ListOptions{})
	secrets, err2 := s.CoreV1().Secrets(s.namespace).List(s.Context(), metav1.ListOptions{})
	if err := errors.Join(err1, err2); err != nil {
		s.Fatal(err)
	}
	for _, m := range maps.Items {
		objects = append(objects, m.Name)
	}
	for _, r := range secrets.Items {
		statuses = append(statuses, r.Labels["status"])
	}
	return objects, statuses
}

func (s site) expect(objects, statuses string) {
	s.Helper()
	if o, r := s.state(); strings.Join(o, " ") != objects || strings.Join(r, " ") != statuses {
		s.Fatalf("got %v and the revisions %v, want [%s] and [%s]", o, r, objects, statuses)
	}
}

func TestKilledAfterAWrite(t *testing.T) {
	t.Parallel()
	server := apitest.Start(t)
	api := server.HTTP(t)
	const mostWrites = 10
	for writes := 1; writes <= mostWrites; writes++ {
		if !*everyWrite && writes != 3 && writes != 6 {
			continue
		}
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			t.Parallel()
			s := site{t, server, api, fmt.Sprint("n", writes)}
			for _, step := range []struct{ version, objects string }{{"1.0.0", "only-1.0.0 settings"}, {"2.0.0", "only-2.0.0 settings"}, {"", ""}} {
				r := s.request(step.version)
				r.Uninstall, r.Spec.FailurePolicy = step.version == "", helmapi.Abort // An interruption is no failure.
				if killed, err := s.run(r, writes); killed && writes == mostWrites {
					t.Errorf("%q needs more writes than are tried", step.version)
				} else if killed {
					s.must(r)
				} else if err != nil {
					t.Fatal(err)
				}
				objects, statuses := s.state()
				settled := r.Uninstall && statuses == nil || !r.Uninstall && slices.Index(statuses, "deployed") == len(statuses)-1
				if strings.Join(objects, " ") != step.objects || !settled || strings.Contains(fmt.Sprint(statuses), "pending") {
					t.Fatalf("after %q: %v, and the revisions %v", step.version, objects, statuses)
				}
			}
		})
	}
}

func TestFailures(t *testing.T) {
	t.Parallel()
	server := apitest.Start(t)
	s := site{t, server, server.HTTP(t), "app"}
	broken := func(version, policy, want string) {
		t.Helper()
		r := s.request(version)
		r.Layers, r.Spec.FailurePolicy = []Layer{{Text: "key: not valid"}}, policy
		if _, err := s.run(r, -1); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %s", err, want)
		}
	}
	broken("0.1.0", helmapi.Reinstall, "not valid")
	broken("0.1.0", helmapi.Abort, "failurePolicy is abort")
	s.expect("only-0.1.0", "failed")

	// Nothing is installed while an object of the failed attempt is still being deleted.
	finalizers := func(list string) {
		patch := []byte(`{"metadata": {"finalizers": [` + list + `]}}`)
		if _, err := s.CoreV1().ConfigMaps("app").Patch(t.Context(), "only-0.1.0", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	finalizers(`"example.com/held"`)
	impatient := s.request("0.1.0")
	impatient.Spec.Timeout.Duration = time.Second
	if _, err := s.run(impatient, -1); err == nil {
		t.Error("the chart was installed over an object that is being deleted")
	}
	s.expect("only-0.1.0", "uninstalling")
	finalizers("")
	s.must(s.request("1.0.0"))
	s.expect("only-1.0.0 settings", "deployed")

	// A release that has worked is never uninstalled for a failure.
	broken("2.0.0", helmapi.Reinstall, "not valid")
	broken("2.0.0", helmapi.Reinstall, "not valid")
	s.expect("only-1.0.0 only-2.0.0 settings", "deployed failed failed")
	s.must(s.request("1.0.0"))
	s.expect("only-1.0.0 settings", "superseded failed failed deployed")
	broken("2.0.0", helmapi.Reinstall, "not valid")
	r := s.request("")
	r.Uninstall = true
	s.must(r)
	s.expect("", "")
}

func TestReleaseOfK3sIsTakenOverAsItIs(t *testing.T) {
	t.Parallel()
	server := apitest.Start(t)
	s := site{t, server, server.HTTP(t), "app"}
	r := s.request("1.0.0")
	r.Owner, r.Layers = "", []Layer{{Text: "size: 1"}} // without our label
	s.must(r)
	r.Owner, r.FromK3s, r.Spec.ChartContent, r.Spec.Chart = "default", true, "", "http://127.0.0.1:1/never-fetched.tgz"
	s.must(r)
	s.expect("only-1.0.0 settings", "deployed")
}

func TestRevisionOfTheHelmCommandIsOutdated(t *testing.T) {
	o := operation{Request: Request{Owner: "default"}}
	for version, want := range map[string]bool{"1": true, "2": false} { // It copies our labels.
		labels := o.labels(1)
		if labels["status"], labels["version"] = "deployed", version; o.IsDeployedAs(labels) != want {
			t.Errorf("revision %s counts as deployed: %v", version, !want)
		}
	}
}

func TestValues(t *testing.T) {
	text := intstr.FromString
	r := Request{Layers: []Layer{{Text: "a: {b: 1, c: 1}"}, {Text: `{"a": {"c": 2}}`}, {Text: "u: 1", Untracked: true}}, Spec: helmapi.Spec{
		Chart: "a", Set: map[string]intstr.IntOrString{"a.b": intstr.FromInt(3), "flag": text("true"), "list": text(`x,y\,z`), "tag": text("10")},
	}}
	values, err := r.values()
	if got, _ := json.Marshal(values); err != nil || string(got) != `{"a":{"b":3,"c":2},"flag":true,"list":"x,y,z","tag":"10","u":1}` {
		t.Errorf("got %s, %v", got, err)
	}
	if r.Layers[2].Text = "u: 2"; r.Digest() != "505439dff09a841a294938f256e1cf16925d5d7c" {
		t.Errorf("the digest is %s: a new one would upgrade all releases", r.Digest())
	}
}

func TestSources(t *testing.T) {
	archive, config := app("2.0.0").Archive(), []byte(`{"name": "app", "version": "2.0.0", "apiVersion": "v2"}`)
	manifest := fmt.Appendf(nil, `{"schemaVersion": 2, "config": {"mediaType": "application/vnd.cncf.helm.config.v1+json", "digest": %q, "size": %d},
		"layers": [{"mediaType": "application/vnd.cncf.helm.chart.content.v1.tar+gzip", "digest": %q, "size": %d}]}`,
		digest.FromBytes(config), len(config), digest.FromBytes(archive), len(archive))
	elsewhere := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, _, sent := r.BasicAuth(); sent {
			http.Error(w, "", http.StatusTeapot)
		}
		_, _ = w.Write(archive)
	}))
	defer elsewhere.Close()
	index := func(url string) []byte {
		return fmt.Appendf(nil, "{apiVersion: v1, entries: {app: [null, {name: app, version: 2.0.0, urls: [%q]}]}}", url)
	}
	files := map[string][]byte{
		"/v2/app/tags/list": []byte(`{"tags": ["1.0.0", "2.0.0"]}`), "/v2/app/manifests/2.0.0": manifest, "/v2/app/manifests/" + digest.FromBytes(manifest).String(): manifest,
		"/v2/app/blobs/" + digest.FromBytes(config).String(): config, "/v2/app/blobs/" + digest.FromBytes(archive).String(): archive,
		"/local/index.yaml": index("file:///etc/hostname"), "/other/index.yaml": index(elsewhere.URL + "/app.tgz"),
	}
	repository := charttest.Repository(app("1.0.0"), app("2.0.0"))
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="charts"`)
			w.WriteHeader(http.StatusUnauthorized)
		} else if body := files[r.URL.Path]; body != nil {
			w.Header().Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
			w.Header().Set("Docker-Content-Digest", digest.FromBytes(body).String())
			_, _ = w.Write(body)
		} else {
			repository.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	for _, tc := range []struct {
		change func(*Request)
		want   string
	}{
		{func(*Request) {}, "version 2.0.0"},
		{func(r *Request) { r.Spec.Version = "^1" }, "version 1.0.0"},
		{func(r *Request) { r.Spec.Version = "3" }, "has no chart"},
		{func(r *Request) { r.Spec.Chart = server.URL + "/app-1.0.0.tgz" }, "version 1.0.0"},
		{func(r *Request) { r.Auth = nil }, "401"},
		{func(r *Request) { r.CAs = "" }, "certificate"},
		{func(r *Request) { r.CAs, r.Spec.InsecureSkipTLSVerify = "", true }, "version 2.0.0"},
		{func(r *Request) { r.Spec.Repo += "/local" }, "unsupported protocol scheme"},
		{func(r *Request) { r.Spec.Repo += "/other" }, "version 2.0.0"},
		{func(r *Request) { r.Spec.Repo, r.Spec.AuthPassCredentials = r.Spec.Repo+"/other", true }, "418"},
		{func(r *Request) {
			r.Spec.Chart, r.Auth, r.DockerConfig = "oci://"+host+"/app", nil, fmt.Appendf(nil, `{"auths": {%q: {"auth": "dTpzZWNyZXQ="}}}`, host)
		}, "version 2.0.0"},
	} {
		r := Request{
			Spec: helmapi.Spec{Chart: "app", Repo: server.URL}, Auth: map[string][]byte{"username": []byte("u"), "password": []byte("secret")},
			CAs: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
		}
		tc.change(&r)
		archive, err := r.archive(t.Context())
		got := fmt.Sprint(err)
		if c, err := load(archive); err == nil {
			got = "version " + c.Metadata.Version
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s in %s: got %s, want %s", r.Spec.Chart, r.Spec.Repo, got, tc.want)
		}
	}
}

package manifests

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestOrderAndPruning(t *testing.T) {
	s := newSite(t)
	const (
		widget    = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: app}}"
		namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: app}}"
		claim     = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c, namespace: app}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"
		kept      = "{apiVersion: v1, kind: ConfigMap, metadata: {name: kept, namespace: app, annotations: {manifests.xebec.io/keep: 'true'}}}"
		secret    = "{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: app}, stringData: {a: b}}"
	)
	s.put(s.parse(configMap("existing", "mine")))
	s.start("a", "")
	s.store(widget, claim, kept, secret, configMap("existing", "changed"), charttest.CRD("Widget"), namespace)
	s.await(manifestapi.ClusterFile, "")
	if s.value("existing") != "changed" {
		t.Error("an existing object was not changed")
	}

	s.store(strings.Replace(configMap("misspelt", ""), " data", " dta", 1))
	s.await(manifestapi.ClusterFile, "dta")
	s.has(true, widget, secret)
	s.awaitHeld("Secret app/s is not pruned until the problems are solved")

	s.store()
	s.await(manifestapi.ClusterFile, "")
	s.has(false, widget, secret)
	s.has(true, namespace, claim, kept, charttest.CRD("Widget"), configMap("existing", ""))
}

func TestChangedPodSaysWhatToDo(t *testing.T) {
	s := newSite(t)
	const pod = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: a, image: a, args: [%s]}]}}"
	s.put(s.parse("{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: default}}"))
	s.start("a", "")
	s.store(fmt.Sprintf(pod, "one"))
	s.await(manifestapi.ClusterFile, "")
	s.store(fmt.Sprintf(pod, "two"))
	s.await(manifestapi.ClusterFile, "delete it, so that")
	s.must(s.Typed.CoreV1().Pods("default").Delete(t.Context(), "p", metav1.DeleteOptions{}))
	s.await(manifestapi.ClusterFile, "")
}

func TestTextIsSplitOverSecretsAndVerified(t *testing.T) {
	s := newSite(t)
	random := make([]byte, 1200<<10)
	rand.Read(random)
	s.store("# old")
	s.store("# " + base64.StdEncoding.EncodeToString(random))
	set, err := manifestapi.Get(t.Context(), s.Dynamic, manifestapi.ClusterFile)
	s.must(err)
	secrets := s.Typed.CoreV1().Secrets(metav1.NamespaceSystem)
	list, err := secrets.List(t.Context(), metav1.ListOptions{})
	s.must(err)
	if files, err := set.Load(t.Context(), s.Typed, "manifests"); err != nil || len(files[0].Text) < len(random) || len(list.Items) != 3 {
		t.Fatalf("%d Secrets: %v", len(list.Items), err)
	}
	list.Items[1].Data["chunk"][0]++
	_, err = secrets.Update(t.Context(), &list.Items[1], metav1.UpdateOptions{})
	s.must(err)
	if _, err := set.Load(t.Context(), s.Typed, "manifests"); err == nil {
		t.Error("a changed Secret was accepted")
	}
}

func (s *site) write(dir, name, text string) {
	s.Helper()
	s.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

func TestFoldersOfTwoMasters(t *testing.T) {
	s := newSite(t)
	a, b := t.TempDir(), t.TempDir()
	s.write(a, "shared.yaml", configMap("shared", "1"))
	s.write(a, "own.yaml", configMap("own", "1"))
	s.write(b, "shared.yaml", configMap("shared", "1"))
	s.start("a", a)
	s.start("b", b)
	s.start("c", filepath.Join(a, "missing"))
	s.await("folder-a", "")
	s.await("folder-b", "")
	uid := s.get(configMap("shared", "")).GetUID()

	s.write(b, "shared.yaml", configMap("shared", "2"))
	if s.await("folder-a", "describe it differently"); s.value("shared") != "1" {
		t.Error("an object was changed while the folders disagreed")
	}
	s.must(os.Remove(filepath.Join(a, "shared.yaml")))
	waittest.UntilTrue(t, "the other folder wins", func() bool { return s.value("shared") == "2" })
	if s.await("folder-a", ""); s.get(configMap("shared", "")).GetUID() != uid {
		t.Error("an object that moved between folders was created anew")
	}

	s.write(a, "own.yaml", "a: b: c")
	s.await("folder-a", "own.yaml")
	s.has(true, configMap("own", ""))
	s.write(a, "own.yaml", "# nothing")
	s.await("folder-a", "")
	s.has(false, configMap("own", ""))
}

func TestAbsenceIsNotAnOrder(t *testing.T) {
	s := newSite(t)
	dir := t.TempDir()
	f := &folder{master: &master{Config: s.config("a", dir), Clients: s.Clients}}
	f.PruneDelay = time.Hour
	scan := func() int64 {
		t.Helper()
		s.must(f.sync(t.Context()))
		s.must(f.sync(t.Context()))
		set, err := manifestapi.Get(t.Context(), s.Dynamic, "folder-a")
		s.must(err)
		return set.Generation
	}
	s.write(dir, "a.yaml", configMap("a", "1"))
	s.write(dir, "b.yaml", configMap("b", "1"))
	// A child of another test holds this process's files open between its fork and its exec.
	waittest.UntilTrue(t, "the files are closed", func() bool {
		return !isOpenForWriting(filepath.Join(dir, "a.yaml")) && !isOpenForWriting(filepath.Join(dir, "b.yaml"))
	})
	stored := scan()
	unchanged := func(what string) {
		t.Helper()
		if scan() != stored {
			t.Fatalf("%s has changed the set", what)
		}
	}
	half, err := os.Create(filepath.Join(dir, "a.yaml"))
	s.must(err)
	defer half.Close()
	_, err = half.WriteString("# the first line\n")
	s.must(err)
	unchanged("a file that is being written")
	if f.closed = f.closed.Add(-time.Hour); !strings.Contains(fmt.Sprint(f.sync(t.Context())), "a.yaml is open for writing") {
		t.Error("a file that stays open is not reported")
	}
	s.must(os.RemoveAll(dir))
	unchanged("a missing folder")
	s.must(os.MkdirAll(filepath.Join(dir, "sub"), 0o700))
	unchanged("a folder without files")

	s.start("a", "")
	s.await("folder-a", "")
	s.write(dir, "b.yaml", configMap("b", "2"))
	waittest.UntilTrue(t, "the change is applied", func() bool { return scan() > stored && s.value("b") == "2" })
	waittest.UntilTrue(t, "the removal waits", func() bool {
		set, err := manifestapi.Get(t.Context(), s.Dynamic, "folder-a")
		return err == nil && len(set.Status.Held) == 1
	})
	s.has(true, configMap("a", ""))
}

func TestChildIsContained(t *testing.T) {
	s := newSite(t)
	m := &master{Config: s.config("a", "")}
	for _, tc := range []struct {
		mode  string
		limit time.Duration
		want  string
	}{{"panic", time.Minute, "exit status 2"}, {"hang", 100 * time.Millisecond, "stopped after"}, {"grow", waittest.Limit, "MiB of memory"}} {
		m.Command[1] = tc.mode
		if _, err := m.inChild(t.Context(), request{}, tc.limit); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %s", tc.mode, err, tc.want)
		}
	}
	api, err := m.childAPI("token")
	s.must(err)
	response := httptest.NewRecorder()
	if api.Handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/api/v1/secrets", nil)); response.Code != http.StatusUnauthorized {
		t.Errorf("a request without the token got %d", response.Code)
	}
	if env := childEnvironment([]string{"AWS_SECRET_ACCESS_KEY=a", "https_proxy=b"}); len(env) != 2 || env[0] != "https_proxy=b" {
		t.Errorf("the child's environment is %q", env)
	}
}

package volume

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/kubelet/internal/hostpath"
)

// objects answers every name with the same data, except "missing".
type objects map[string]string

func (o objects) ConfigMap(_, name string) (*corev1.ConfigMap, error) {
	if name == "missing" {
		return nil, apierrors.NewNotFound(corev1.Resource("configmaps"), name)
	}
	return &corev1.ConfigMap{Data: o}, nil
}

func (o objects) Secret(_, name string) (*corev1.Secret, error) {
	if name == "missing" {
		return nil, apierrors.NewNotFound(corev1.Resource("secrets"), name)
	}
	data := map[string][]byte{}
	for key, value := range o {
		data[key] = []byte("secret " + value)
	}
	return &corev1.Secret{Data: data}, nil
}

func (objects) Token(_ *corev1.Pod, t *corev1.ServiceAccountTokenProjection) (string, error) {
	return "token for " + t.Audience, nil
}

const anchor = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

func (objects) TrustBundles(metav1.ListOptions) ([]string, error) {
	return []string{anchor, "a comment\n" + anchor}, nil
}

func TestFiles(t *testing.T) {
	for _, tc := range []struct {
		name, volume string
		want         map[string]string // path -> mode and content; "error" -> part of the message
	}{
		{"all keys", `{configMap: {name: c}}`, map[string]string{"a": "-rw-r--r-- 1", "b": "-rw-r--r-- 2"}},
		{"items with modes", `{configMap: {name: c, defaultMode: 384, items: [{key: a, path: x/y}, {key: b, path: z, mode: 493}]}}`,
			map[string]string{"x/y": "-rw------- 1", "z": "-rwxr-xr-x 2"}},
		{"a missing key", `{configMap: {name: c, items: [{key: absent, path: x}]}}`, map[string]string{"error": `has no key "absent"`}},
		{"an optional object", `{secret: {secretName: missing, optional: true}}`, map[string]string{}},
		{"a path that leaves", `{configMap: {name: c, items: [{key: a, path: ../x}]}}`, map[string]string{"error": "outside of the volume"}},
		{"trusted certificates, each once", `{projected: {sources: [{clusterTrustBundle: {path: x, signerName: s, labelSelector: {}}}]}}`,
			map[string]string{"x": "-rw-r--r-- " + anchor}},
		{"none without a selector", `{projected: {sources: [{clusterTrustBundle: {path: x, signerName: s}}]}}`, map[string]string{"error": "no cluster trust bundle"}},
		{"a pod certificate", `{projected: {sources: [{podCertificate: {credentialBundlePath: b}}, {podCertificate: {keyPath: k, certificateChainPath: c}}]}}`,
			map[string]string{"b": "-rw-r--r-- key,chain", "k": "-rw-r--r-- key,", "c": "-rw-r--r-- chain"}},
		{"projected", `
projected:
  sources:
  - serviceAccountToken: {path: token, audience: api}
  - configMap: {name: c, items: [{key: a, path: ca.crt}]}
  - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}`,
			map[string]string{"token": "-rw-r--r-- token for api", "ca.crt": "-rw-r--r-- 1", "namespace": "-rw-r--r-- ns"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var v corev1.VolumeSource
			if err := yaml.UnmarshalStrict([]byte(tc.volume), &v); err != nil {
				t.Fatal(err)
			}
			got, _, err := files(testPod(), &v, nil, objects{"a": "1", "b": "2"})
			if want := tc.want["error"]; want != "" {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Fatalf("error %v, want one with %q", err, want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if len(got) != len(tc.want) {
				t.Errorf("files %v, want %v", got, tc.want)
			}
			for path, want := range tc.want {
				if f := got[path]; f.Mode.String()+" "+string(f.Data) != want {
					t.Errorf("%s: %s %s, want %s", path, f.Mode, f.Data, want)
				}
			}
		})
	}
}

func testPod() *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "ns", UID: "u"}}
}

func TestPublishReplacesAllAtOnce(t *testing.T) {
	dir := t.TempDir()
	step := func(want Files, changed bool) {
		t.Helper()
		got, err := publish(dir, want, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got != changed {
			t.Errorf("changed: %v, want %v", got, changed)
		}
		seen := map[string]string{}
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), "..") {
				seen[e.Name()] = ""
			}
		}
		for path, f := range want {
			text, err := os.ReadFile(filepath.Join(dir, path))
			if err != nil || string(text) != string(f.Data) {
				t.Errorf("%s: %q, %v; want %q", path, text, err, f.Data)
			}
			first, _, _ := strings.Cut(path, "/")
			delete(seen, first)
		}
		if len(seen) > 0 {
			t.Errorf("left over: %v", seen)
		}
	}
	file := func(text string, mode fs.FileMode) File { return File{Data: []byte(text), Mode: mode} }
	step(Files{"a": file("1", 0o644), "d/x": file("2", 0o600)}, true)
	step(Files{"a": file("1", 0o644), "d/x": file("2", 0o600)}, false)
	step(Files{"a": file("1", 0o644), "d/x": file("2", 0o644)}, true)
	step(Files{"a": file("new", 0o644)}, true)

	// Files left by a crash between writing and renaming do not block the next update.
	if err := os.MkdirAll(filepath.Join(dir, "..5", "half"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("..5", filepath.Join(dir, newLink)); err != nil {
		t.Fatal(err)
	}
	step(Files{"b": file("2", 0o644)}, true)
	step(Files{}, true)
}

func TestHostPathTypes(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		path string
		kind corev1.HostPathType
		ok   bool
	}{
		{dir, corev1.HostPathDirectory, true},
		{file, corev1.HostPathDirectory, false},
		{file, corev1.HostPathFile, true},
		{file, corev1.HostPathSocket, false},
		{filepath.Join(dir, "new", "dir"), corev1.HostPathDirectoryOrCreate, true},
		{filepath.Join(dir, "newfile"), corev1.HostPathFileOrCreate, true},
		{filepath.Join(dir, "no"), corev1.HostPathFile, false},
		{filepath.Join(dir, "no"), corev1.HostPathUnset, true},
		{"/dev/null", corev1.HostPathCharDev, true},
	} {
		if err := hostpath.Prepare(&corev1.HostPathVolumeSource{Path: tc.path, Type: &tc.kind}); (err == nil) != tc.ok {
			t.Errorf("%s as %q: %v", tc.path, tc.kind, err)
		}
	}
}

func TestUnknownKindIsNamed(t *testing.T) {
	pod := testPod()
	pod.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}}}
	err := New(t.TempDir()).Make(pod, nil, objects{})
	if err == nil || !strings.Contains(err.Error(), `volume "v"`) {
		t.Errorf("error %v, want one that names the volume", err)
	}
}

func TestPublishKeepsMountPoints(t *testing.T) {
	dir := t.TempDir()
	for _, err := range []error{os.Mkdir(filepath.Join(dir, "tls"), 0o755), os.WriteFile(filepath.Join(dir, "key"), nil, 0o644)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := publish(dir, Files{"a": {Data: []byte("1"), Mode: 0o644}}, nil); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"tls", "key"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestPublishFollowsNoLinkOutOfTheVolume(t *testing.T) {
	dir, outside, want := t.TempDir(), t.TempDir(), Files{"a": {Data: []byte("1"), Mode: 0o600}}
	rel, _ := filepath.Rel(dir, outside)
	for _, err := range []error{os.WriteFile(filepath.Join(outside, "a"), []byte("1"), 0o600), os.Symlink(rel, filepath.Join(dir, currentLink))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if changed, err := publish(dir, want, nil); err != nil || !changed {
		t.Errorf("content outside of the volume was taken as current: changed %v, error %v", changed, err)
	}
}

func TestTokenIsClosedToOtherUsers(t *testing.T) {
	token := &corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}},
	}}}
	for spec, want := range map[string]File{
		`{containers: [{}]}`: {Mode: 0o644},
		`{containers: [{}], securityContext: {fsGroup: 1}}`:                                      {Mode: 0o600},
		`{containers: [{}], securityContext: {runAsUser: 7}}`:                                    {Mode: 0o600, owner: new(int64(7))},
		`{containers: [{}, {securityContext: {runAsUser: 8}}], securityContext: {runAsUser: 7}}`: {Mode: 0o644},
	} {
		var pod corev1.Pod
		if err := yaml.UnmarshalStrict([]byte(spec), &pod.Spec); err != nil {
			t.Fatal(err)
		}
		got, _, err := files(&pod, token, nil, objects{})
		if f := got["token"]; err != nil || f.Mode != want.Mode || !ptr.Equal(f.owner, want.owner) {
			t.Errorf("%s: %+v, %v", spec, f, err)
		}
	}
}

func (objects) PodCertificate(*corev1.Pod, *corev1.PodCertificateProjection) (key, chain []byte, err error) {
	return []byte("key,"), []byte("chain"), nil
}

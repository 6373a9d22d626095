package containerd

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestRegistryFiles(t *testing.T) {
	const pull = "capabilities = [\"pull\", \"resolve\"]\n"
	got, err := Registries{Mirrors: []string{"r.test=https://b.test", "r.test=http://a.test:81/v2/hub"}, Insecure: []string{"plain.test:5000"}}.files()
	want := map[string]string{
		"r.test":          `[host."https://b.test"]` + "\n" + pull + `[host."http://a.test:81/v2/hub"]` + "\n" + pull + "override_path = true\n",
		"plain.test:5000": `server = "http://plain.test:5000"` + "\n",
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestBadRegistries(t *testing.T) {
	for _, r := range []Registries{
		{Mirrors: []string{"https://m.test"}}, {Mirrors: []string{"r.test=m.test"}}, {Insecure: []string{"../x"}},
		{CAs: []string{"r.test=/dev/null"}}, {CAs: []string{"r.test"}},
	} {
		if _, err := New(Config{Dir: "/x", Registries: r}); err == nil {
			t.Errorf("%+v: no error", r)
		}
	}
}

func TestStateLastsForOneBoot(t *testing.T) {
	r := &Runtime{Config{Dir: t.TempDir()}}
	for _, sameBoot := range []bool{false, true} {
		state := filepath.Join(r.shimState(), "container")
		if err := os.MkdirAll(state, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := r.dropStaleState(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(state); (err == nil) != sameBoot {
			t.Errorf("same boot %v: %v", sameBoot, err)
		}
	}
}

func TestRegistryErrorsQuoteNoPassword(t *testing.T) {
	for _, r := range []Registries{{Mirrors: []string{"https://me:hunter2@m.test"}}, {Insecure: []string{"me:hunter2@m.test"}}} {
		if _, err := r.files(); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: %v", r, err)
		}
	}
}

func TestPullSettings(t *testing.T) {
	for _, want := range []string{"image_pull_with_sync_fs = true", "config_path = '/etc/containerd/certs.d'"} {
		if !strings.Contains(new(Runtime).config(), want) {
			t.Errorf("the configuration lacks %s", want)
		}
	}
}

func TestStateMovesToMemoryUnlessInUse(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	dir := t.TempDir()
	t.Cleanup(func() { mount.Detach(dir) })
	used, fresh := filepath.Join(dir, "used"), filepath.Join(dir, "fresh")
	if err := errors.Join(os.MkdirAll(used+"/container", 0o700), keepInMemory(used), keepInMemory(fresh), keepInMemory(fresh)); err != nil {
		t.Fatal(err)
	}
	if points, err := mount.Points(dir); err != nil || len(points) != 1 || filepath.Base(points[0]) != "fresh" {
		t.Errorf("the mounts are %q, %v", points, err)
	}
}

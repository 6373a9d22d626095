package node

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

// What docker save wrote, compressed by hand, runs under the short name that its user gave it.
func importsDockerArchive(t *testing.T, m *machine) {
	// An interrupted import of another image with the same file names must leave nothing to resume.
	other := dockerArchive(t, filepath.Join(runtimeDir(), "runc"), "mine:latest")
	if names, err := ociimage.Import(t.Context(), m.runtime.Socket(), bytes.NewReader(other[:len(other)/4])); err == nil {
		t.Errorf("a truncated archive gave %v", names)
	}
	const name = "docker.io/library/mine:latest"
	var records []ociimage.Record
	err := ociimage.Distribute(t.Context(), "-", bytes.NewReader(dockerArchive(t, filepath.Join(m.dir, "app"), "mine:latest")),
		[]ociimage.Destination{m.imageNode(t).Destination()}, t.Output(), func(r []ociimage.Record) { records = r })
	if got := m.digestOf(t, name); err != nil || len(records) != 1 || records[0].Name != name || records[0].Targets[0].Digest != got {
		t.Fatalf("the node has %q, and the records are %v: %v", got, records, err)
	}
	pod := m.create(t, `
metadata: {name: imported}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, image: mine, args: [wait]}]}`)
	m.waitForPod(t, pod.Name, running)
	m.remove(t, pod.Name, 0)

	if names, err := ociimage.Import(t.Context(), m.runtime.Socket(), strings.NewReader("no archive")); err == nil {
		t.Errorf("a file that is no archive gave %v", names)
	}
	installsOnlyChangedPrograms(t, m)
}

// The image is replaced when its program changes, and left alone otherwise.
func installsOnlyChangedPrograms(t *testing.T, m *machine) {
	app, pause := filepath.Join(m.dir, "app"), filepath.Join(runtimeDir(), "pause")
	for i, step := range []struct {
		program string
		want    bool
	}{{pause, true}, {pause, false}, {app, true}, {app, false}} {
		var log bytes.Buffer
		image := ociimage.Image{Names: []string{"xebec.test/changing:1"}, Program: step.program, Path: "/app", Logger: slog.New(slog.NewTextHandler(&log, nil))}
		if err := ociimage.Install(t.Context(), m.runtime.Socket(), image); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(log.String(), "finished"); got != step.want {
			t.Errorf("step %d: installed is %v, want %v; log:\n%s", i, got, step.want, &log)
		}
	}
}

// dockerArchive makes an image with one program as docker save writes it.
func dockerArchive(t *testing.T, program, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	layer := archive(t, map[string][]byte{"app": text})
	encode := func(v any) []byte {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	config := encode(map[string]any{
		"architecture": runtime.GOARCH, "os": "linux",
		"config": map[string]any{"Entrypoint": []string{"/app"}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}},
	})
	whole := archive(t, map[string][]byte{
		"config.json": config, "layer.tar": layer,
		"manifest.json": encode([]map[string]any{{"Config": "config.json", "RepoTags": []string{name}, "Layers": []string{"layer.tar"}}}),
	})
	var b bytes.Buffer
	// To compress takes long with the race detector, and proves nothing.
	z, err := gzip.NewWriterLevel(&b, gzip.NoCompression)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := z.Write(whole); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func archive(t *testing.T, files map[string][]byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, text := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(text); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

package ociimage

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// program writes the smallest file that counts as a static program.
func program(t testing.TB) string {
	t.Helper()
	header := make([]byte, 64)
	copy(header, "\x7fELF\x02\x01\x01")
	header[16], header[18], header[20], header[52] = 2, 62, 1, 64
	path := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(path, header, 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// Every blob matches its digest, and every descriptor refers to a blob of the declared size.
func TestArchiveIsWhole(t *testing.T) {
	path := program(t)
	var b bytes.Buffer
	err := Write(&b, Image{Names: []string{"x.test/a:1", "x.test/a:2"}, Program: path, Path: "/a"}, Image{Names: []string{"x.test/b:1"}, Program: path, Path: "/b"})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for r := tar.NewReader(&b); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if files[h.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
		if name, ok := strings.CutPrefix(h.Name, "blobs/sha256/"); ok {
			if sum := sha256.Sum256(files[h.Name]); hex.EncodeToString(sum[:]) != name {
				t.Errorf("blob %s has other content", name)
			}
		}
	}
	read := func(d oci.Descriptor, v any) {
		t.Helper()
		text, ok := files["blobs/sha256/"+d.Digest.Encoded()]
		if !ok || int64(len(text)) != d.Size {
			t.Fatalf("%s %s: %d bytes, want %d", d.MediaType, d.Digest, len(text), d.Size)
		}
		if v != nil {
			if err := json.Unmarshal(text, v); err != nil {
				t.Fatal(err)
			}
		}
	}
	var index oci.Index
	if err := json.Unmarshal(files["index.json"], &index); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, m := range index.Manifests {
		names = append(names, m.Annotations["io.containerd.image.name"])
		var manifest oci.Manifest
		var config oci.Image
		read(m, &manifest)
		read(manifest.Config, &config)
		read(manifest.Layers[0], nil)
		if config.RootFS.DiffIDs[0] != manifest.Layers[0].Digest {
			t.Error("the configuration names another layer")
		}
	}
	if got := strings.Join(names, " "); got != "x.test/a:1 x.test/a:2 x.test/b:1" {
		t.Errorf("images %s", got)
	}
}

func TestProgramThatNeedsALoaderIsRefused(t *testing.T) {
	err := Write(io.Discard, Image{Names: []string{"x.test/a:1"}, Program: "/bin/sh", Path: "/sh"})
	if err == nil || !strings.Contains(err.Error(), "static") {
		t.Errorf("error %v, want one that says what is wrong", err)
	}
}

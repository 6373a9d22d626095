package ociimage

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
)

// hasTwin is a store that claims to have another form of a layer.
type hasTwin struct {
	content.Store
	layer string
}

func (s hasTwin) Walk(_ context.Context, f content.WalkFunc, _ ...string) error {
	return f(content.Info{Digest: digest.FromString(configJSON), Labels: map[string]string{labels.LabelUncompressed: digest.FromString(s.layer).String()}})
}

func TestScanAgreesWithAnyNode(t *testing.T) {
	layer := strings.Repeat("x", 2*maxDocumentBytes)
	archive := tarOf(t, "manifest.json", manifestJSON, "config", configJSON, "layer", layer)
	store, err := local.NewStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	index, err := readArchive(t.Context(), freshWrites{hasTwin{store, layer}}, bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	records, err := scan(t.Context(), bytes.NewReader(archive))
	if want := index.Manifests[0].Digest; err != nil || len(records) != 1 || records[0].Targets[0].Digest != want {
		t.Errorf("got %v, %v; want the digest %s", records, err, want)
	}
}

func TestRecordsCoverAllPlatforms(t *testing.T) {
	const index = `{"manifests": [
		{"size": 1, "platform": {"os": "linux", "architecture": "amd64"}, "annotations": {"io.containerd.image.name": "app:1"}},
		{"size": 2, "platform": {"os": "linux", "architecture": "arm64"}, "annotations": {"io.containerd.image.name": "app:1"}}]}`
	records, err := scan(t.Context(), bytes.NewReader(tarOf(t, "oci-layout", layoutJSON, "index.json", index)))
	if err != nil || len(records) != 1 {
		t.Fatalf("got %v, %v", records, err)
	}
	for architecture, want := range map[string]int64{"amd64": 1, "arm64": 2, "s390x": 0} {
		if got, ok := records[0].TargetFor(architecture); got.Size != want || ok != (want > 0) {
			t.Errorf("%s: got %v, %v", architecture, got, ok)
		}
	}
}

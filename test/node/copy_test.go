package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

// imageNode returns the client of a node that responds with a handler.
func imageNode(t *testing.T, h http.Handler) ociimage.Node {
	server := httptest.NewServer(http.StripPrefix("/api/v1/nodes/n/proxy", h))
	t.Cleanup(server.Close)
	node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
	node.Name = "n"
	return ociimage.Node{Node: node, API: &rest.Config{Host: server.URL}}
}

func (m *machine) imageNode(t *testing.T) ociimage.Node {
	mux := http.NewServeMux()
	mux.Handle(ociimage.Route, ociimage.Handler(m.runtime.Socket()))
	mux.Handle(ociimage.CopyRoute, ociimage.CopyHandler(m.runtime.Socket()))
	return imageNode(t, mux)
}

// digestOf returns "" if the node does not have the image.
func (m *machine) digestOf(t *testing.T, name string) digest.Digest {
	list, err := m.imageNode(t).Images(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(list, func(s ociimage.Stored) bool { return s.Name == name }); i >= 0 {
		return list[i].Digest
	}
	return ""
}

// imageWith returns an image of one file, and the stream of its copy.
func imageWith(t *testing.T, text string) (oci.Descriptor, []byte) {
	describe := func(mediaType string, blob []byte) oci.Descriptor {
		return oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(blob), Size: int64(len(blob))}
	}
	layer := archive(t, map[string][]byte{"file": []byte(text)})
	config := fmt.Appendf(nil, `{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":[%q]}}`, runtime.GOARCH, digest.FromBytes(layer))
	manifest, err := json.Marshal(map[string]any{
		"schemaVersion": 2, "config": describe(oci.MediaTypeImageConfig, config), "layers": []any{describe(oci.MediaTypeImageLayer, layer)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return describe(oci.MediaTypeImageManifest, manifest), slices.Concat(manifest, config, layer)
}

func takesOnlyTheRecordedContent(t *testing.T, m *machine) {
	const name = "xebec.test/copied:1"
	target, stream := imageWith(t, "first")
	otherTarget, otherStream := imageWith(t, "other")
	for _, step := range []struct {
		name    string
		target  oci.Descriptor
		stream  []byte
		wantErr string
		want    digest.Digest
	}{
		{"another image", target, otherStream, "unexpected commit digest", ""},
		{"a changed layer", target, bytes.Replace(stream, []byte("first"), []byte("other"), 1), "unexpected commit digest", ""},
		{"a broken connection", target, stream[:len(stream)-1], "short read", ""},
		{"the image", target, stream, "", target.Digest},
		{"a copy that an import has overtaken", otherTarget, otherStream, "", target.Digest},
	} {
		source := imageNode(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(step.stream) }))
		err := m.imageNode(t).Copy(t.Context(), name, step.target, []ociimage.Node{source})
		if got := m.digestOf(t, name); got != step.want || (err == nil) != (step.wantErr == "") || !strings.Contains(fmt.Sprint(err), step.wantErr) {
			t.Errorf("%s: the node has %q after the error %v; want %q after %q", step.name, got, err, step.want, step.wantErr)
		}
	}
}

// doesNotOffer checks that the machine keeps an image that it has to itself.
func (m *machine) doesNotOffer(t *testing.T, name string) {
	node := m.imageNode(t)
	err := node.Copy(t.Context(), name, oci.Descriptor{Digest: m.digestOf(t, name)}, []ociimage.Node{node})
	if err == nil || !strings.Contains(err.Error(), "no such imported image") {
		t.Errorf("copy of %s: %v", name, err)
	}
}

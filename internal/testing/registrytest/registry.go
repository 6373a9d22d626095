// Package registrytest serves container images to tests, with the pull side of the OCI
// distribution API.
//
// A [Registry] is an [http.Handler], so the test chooses the listener, its network namespace and TLS.
package registrytest

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

// Registry holds a fixed set of images.
type Registry struct {
	// User and Password are required as basic authentication if User is set before serving.
	User, Password string

	blobs string            // directory with a file per digest
	tags  map[string]string // manifest digests by "repository:tag"
	pulls atomic.Int64
}

// New returns a registry with the images. Their names have the form host/repository:tag, and the
// host is ignored.
func New(t testing.TB, images ...ociimage.Image) *Registry {
	t.Helper()
	r := &Registry{blobs: t.TempDir(), tags: map[string]string{}}
	archive, w := io.Pipe()
	defer archive.Close()
	go func() { w.CloseWithError(ociimage.Write(w, images...)) }()
	if err := r.load(tar.NewReader(archive)); err != nil {
		t.Fatalf("load the registry's images: %v", err)
	}
	return r
}

// load reads an OCI image layout.
func (r *Registry) load(archive *tar.Reader) error {
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if hash, ok := strings.CutPrefix(header.Name, "blobs/sha256/"); ok && hash != "" {
			f, err := os.Create(filepath.Join(r.blobs, "sha256:"+hash))
			if err != nil {
				return err
			}
			_, err = io.Copy(f, archive)
			if err := errors.Join(err, f.Close()); err != nil {
				return err
			}
		} else if header.Name == oci.ImageIndexFile {
			var index oci.Index
			if err := json.NewDecoder(archive).Decode(&index); err != nil {
				return err
			}
			for _, m := range index.Manifests {
				_, name, _ := strings.Cut(m.Annotations[oci.AnnotationRefName], "/")
				r.tags[name] = m.Digest.String()
			}
		}
	}
}

// Pulls returns how many blobs were requested successfully.
func (r *Registry) Pulls() int { return int(r.pulls.Load()) }

var route = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs)/([^/]+)$`)

func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if user, password, _ := req.BasicAuth(); r.User != "" && (user != r.User || password != r.Password) {
		w.Header().Set("WWW-Authenticate", `Basic realm="registrytest"`)
		http.Error(w, "authentication required", http.StatusUnauthorized)
		return
	}
	if req.Method != http.MethodGet && req.Method != http.MethodHead {
		http.Error(w, "this registry is read-only", http.StatusMethodNotAllowed)
		return
	}
	match := route.FindStringSubmatch(req.URL.Path)
	if match == nil {
		if req.URL.Path != "/v2/" {
			http.NotFound(w, req)
		}
		return
	}
	repository, kind, digest := match[1], match[2], match[3]
	if tagged, ok := r.tags[repository+":"+digest]; ok {
		digest = tagged
	}
	file := filepath.Join(r.blobs, digest)
	if info, err := os.Stat(file); err != nil || info.IsDir() {
		http.NotFound(w, req)
		return
	}
	w.Header().Set("Docker-Content-Digest", digest)
	if kind == "manifests" {
		w.Header().Set("Content-Type", oci.MediaTypeImageManifest)
	} else {
		r.pulls.Add(1)
	}
	http.ServeFile(w, req, file)
}

//go:build conformance

package conformance

import (
	"archive/tar"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// registryName is the registry of all images in testdata/registries.yaml.
const registryName = "registry.xebec.test"

// serveRegistry serves images.tar as a read-only registry, for the tests with the pull policy
// Always. It returns the port, which is open on all addresses of this network namespace.
func (c *cluster) serveRegistry() (port string) {
	archive, err := os.Open(peer("images.tar"))
	c.must(err)
	c.t.Cleanup(func() { archive.Close() })
	files := c.indexTar(archive)
	var index oci.Index
	c.must(json.NewDecoder(files[oci.ImageIndexFile]).Decode(&index))
	digests := map[string]string{} // of manifests, by the URL path of their tag
	for _, m := range index.Manifests {
		repository, tag, _ := strings.Cut(strings.TrimPrefix(m.Annotations[images.AnnotationImageName], registryName), ":")
		digests["/v2"+repository+"/manifests/"+tag] = m.Digest.String()
	}

	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		digest, tagged := digests[r.URL.Path]
		if !tagged {
			digest = path.Base(r.URL.Path)
		}
		file := files[path.Join(oci.ImageBlobsDir, strings.Replace(digest, ":", "/", 1))]
		if file == nil {
			http.NotFound(w, r)
			return
		}
		if path.Base(path.Dir(r.URL.Path)) == "manifests" {
			w.Header().Set("Content-Type", oci.MediaTypeImageManifest)
		}
		w.Header().Set("Docker-Content-Digest", digest)
		http.ServeContent(w, r, "", time.Time{}, io.NewSectionReader(file, 0, file.Size()))
	})}
	port = newPort()
	listener, err := net.Listen("tcp", ":"+port)
	c.must(err)
	c.keep("the registry", func(ctx context.Context) error {
		context.AfterFunc(ctx, func() { server.Close() })
		return server.Serve(listener)
	})
	return port
}

// indexTar returns the files of a tar archive by name.
func (c *cluster) indexTar(archive *os.File) map[string]*io.SectionReader {
	files := map[string]*io.SectionReader{}
	for reader := tar.NewReader(archive); ; {
		header, err := reader.Next()
		if err == io.EOF {
			return files
		}
		c.must(err)
		offset, err := archive.Seek(0, io.SeekCurrent)
		c.must(err)
		files[header.Name] = io.NewSectionReader(archive, offset, header.Size)
	}
}

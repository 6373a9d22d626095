// Package ociimage turns static programs into container images, and imports images into containerd
// without a registry.
//
// [Install] makes the xebec binary the image that the cluster's add-ons run from. [Import] reads a
// user's archive into one containerd, and [Distribute] sends it to every node, where [Handler]
// receives it. [List] and [Remove] work on every node too. [Write] writes images as an archive in
// the OCI image layout. An import leaves a [Record], by which [Node.Copy] serves later nodes.
//
// An imported image is pinned, so it is never garbage-collected. It gets its name only after its
// files are unpacked and on disk: a failed import or a power cut leaves the previous image in place.
package ociimage

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// Image describes an image with one static program.
type Image struct {
	Names   []string // full references, such as xebec.io/xebec:v1
	Program string   // path of the program on this machine
	Path    string   // its path in the image, which also is the entry point, such as /xebec

	Logger *slog.Logger // receives the progress of Install; optional
}

// layout is an OCI image layout under construction. Small blobs are kept in memory, and a program's
// layer is generated from the program's file each time it is needed.
type layout struct {
	blobs     []blob
	manifests []oci.Descriptor
}

type blob struct {
	digest digest.Digest
	size   int64
	write  func(io.Writer) error
}

// Write writes one archive with all images. Images of the same program share its layer.
func Write(w io.Writer, images ...Image) error {
	l, err := newLayout(images)
	if err != nil {
		return err
	}
	return l.writeTo(w)
}

func newLayout(list []Image) (*layout, error) {
	l := &layout{}
	type source struct{ program, path string }
	layers := map[source]oci.Descriptor{}
	for _, image := range list {
		from := source{image.Program, image.Path}
		layer, ok := layers[from]
		if !ok {
			var err error
			if layer, err = l.addProgram(image); err != nil {
				return nil, fmt.Errorf("make an image of %s: %w", image.Program, err)
			}
			layers[from] = layer
		}
		if err := l.addManifest(image, layer); err != nil {
			return nil, fmt.Errorf("make an image of %s: %w", image.Program, err)
		}
	}
	return l, nil
}

func (l *layout) addProgram(image Image) (oci.Descriptor, error) {
	if err := checkStatic(image.Program); err != nil {
		return oci.Descriptor{}, err
	}
	write := func(w io.Writer) error { return writeLayer(w, image) }
	h, size := sha256.New(), counter(0)
	if err := write(io.MultiWriter(h, &size)); err != nil {
		return oci.Descriptor{}, err
	}
	d := oci.Descriptor{MediaType: oci.MediaTypeImageLayer, Digest: digest.NewDigest(digest.SHA256, h), Size: int64(size)}
	l.blobs = append(l.blobs, blob{d.Digest, d.Size, write})
	return d, nil
}

func (l *layout) addManifest(image Image, layer oci.Descriptor) error {
	platform := oci.Platform{OS: "linux", Architecture: runtime.GOARCH}
	config, err := l.addJSON(oci.MediaTypeImageConfig, oci.Image{
		Platform: platform,
		Config: oci.ImageConfig{
			Entrypoint: []string{image.Path},
			Env:        []string{"PATH=/"},
			WorkingDir: "/",
		},
		RootFS: oci.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}},
	})
	if err != nil {
		return err
	}
	manifest, err := l.addJSON(oci.MediaTypeImageManifest, oci.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: oci.MediaTypeImageManifest,
		Config:    config,
		Layers:    []oci.Descriptor{layer},
	})
	if err != nil {
		return err
	}
	for _, name := range image.Names {
		named := manifest
		named.Platform = &platform
		named.Annotations = map[string]string{images.AnnotationImageName: name, oci.AnnotationRefName: name}
		l.manifests = append(l.manifests, named)
	}
	return nil
}

func (l *layout) addJSON(mediaType string, v any) (oci.Descriptor, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return oci.Descriptor{}, err
	}
	d := oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(text), Size: int64(len(text))}
	l.blobs = append(l.blobs, blob{d.Digest, d.Size, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	}})
	return d, nil
}

func (l *layout) writeTo(w io.Writer) error {
	index, err := json.Marshal(oci.Index{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: oci.MediaTypeImageIndex,
		Manifests: l.manifests,
	})
	if err != nil {
		return err
	}
	version, err := json.Marshal(oci.ImageLayout{Version: oci.ImageLayoutVersion})
	if err != nil {
		return err
	}
	t := tar.NewWriter(w)
	if err := writeFile(t, oci.ImageLayoutFile, 0o644, version); err != nil {
		return err
	}
	if err := writeFile(t, oci.ImageIndexFile, 0o644, index); err != nil {
		return err
	}
	written := map[digest.Digest]bool{}
	for _, b := range l.blobs {
		if written[b.digest] {
			continue
		}
		written[b.digest] = true
		name := "blobs/" + b.digest.Algorithm().String() + "/" + b.digest.Encoded()
		if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: b.size}); err != nil {
			return err
		}
		if err := b.write(t); err != nil {
			return err
		}
	}
	return t.Close()
}

// writeLayer writes the image's only layer. Its bytes depend only on the program, so the image has
// the same digest on every node.
func writeLayer(w io.Writer, image Image) error {
	f, err := os.Open(image.Program)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	t := tar.NewWriter(w)
	for _, dir := range []tar.Header{{Name: "etc/", Mode: 0o755}, {Name: "tmp/", Mode: 0o1777}} {
		dir.Typeflag, dir.ModTime = tar.TypeDir, time.Unix(0, 0)
		if err := t.WriteHeader(&dir); err != nil {
			return err
		}
	}
	users := "root:x:0:0:root:/:/\nnobody:x:65534:65534:nobody:/:/\n"
	groups := "root:x:0:\nnobody:x:65534:\n"
	if err := errors.Join(writeFile(t, "etc/passwd", 0o644, []byte(users)), writeFile(t, "etc/group", 0o644, []byte(groups))); err != nil {
		return err
	}
	name := string(bytes.TrimPrefix([]byte(image.Path), []byte("/")))
	if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: info.Size(), ModTime: time.Unix(0, 0)}); err != nil {
		return err
	}
	if _, err := io.Copy(t, f); err != nil {
		return err
	}
	return t.Close()
}

func writeFile(t *tar.Writer, name string, mode int64, content []byte) error {
	if err := t.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(content)), ModTime: time.Unix(0, 0)}); err != nil {
		return err
	}
	_, err := t.Write(content)
	return err
}

// checkStatic rejects a dynamically linked program. The image has no loader, so the container would
// fail with "no such file or directory".
func checkStatic(program string) error {
	f, err := elf.Open(program)
	if err != nil {
		return err
	}
	defer f.Close()
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return errors.New("the program is not static (build it with CGO_ENABLED=0)")
		}
	}
	return nil
}

type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

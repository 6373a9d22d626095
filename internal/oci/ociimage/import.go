package ociimage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// Import reads an archive into the containerd at socket and returns the full names of its images.
// It accepts what docker save and OCI tools write, plain or compressed with gzip or zstd. Pods can
// use the images when it returns.
func Import(ctx context.Context, socket string, r io.Reader) (names []string, err error) {
	err = withDaemon(ctx, socket, func(ctx context.Context, d *daemon) error {
		index, err := readArchive(ctx, d.store(), r)
		if err != nil {
			return fmt.Errorf("read the archive (it must come from docker save or an OCI tool): %w", err)
		}
		list, err := namedImages(index)
		if err != nil {
			return err
		}
		for _, image := range list {
			names = append(names, image.Name)
		}
		return d.publish(ctx, list, replaceImported)
	})
	if err != nil {
		return nil, err
	}
	return names, nil
}

// readArchive stores the blobs of an archive and returns its index.
func readArchive(ctx context.Context, store content.Store, r io.Reader) (index oci.Index, err error) {
	plain, err := compression.DecompressStream(r)
	if err != nil {
		return index, err
	}
	defer plain.Close()
	descriptor, err := archive.ImportIndex(ctx, store, plain)
	if err != nil {
		return index, err
	}
	text, err := content.ReadBlob(ctx, store, descriptor)
	if err != nil {
		return index, err
	}
	err = json.Unmarshal(text, &index)
	return index, err
}

// namedImages returns the first image of each name that is for this platform.
func namedImages(index oci.Index) ([]images.Image, error) {
	all, err := allImages(index)
	if err != nil {
		return nil, err
	}
	var list []images.Image
	problem := errors.New("the archive has no named image: save it with a name and a tag, such as app:1")
	for _, image := range all {
		if p := image.Target.Platform; p != nil && !platforms.Default().Match(*p) {
			problem = fmt.Errorf("image %s is for %s, but this node is %s", image.Name, platforms.Format(*p), platforms.DefaultString())
		} else if !slices.ContainsFunc(list, func(i images.Image) bool { return i.Name == image.Name }) {
			list = append(list, image)
		}
	}
	if len(list) == 0 {
		return nil, problem
	}
	return list, nil
}

// allImages returns the images of an index under the names that a pod's image field resolves to:
// app:1 becomes docker.io/library/app:1.
func allImages(index oci.Index) (list []images.Image, _ error) {
	for _, m := range index.Manifests {
		full, ref := m.Annotations[images.AnnotationImageName], m.Annotations[oci.AnnotationRefName]
		switch {
		case full == "" && ref == "":
			continue
		case full == "" && !strings.ContainsAny(ref, "/:@"):
			return nil, fmt.Errorf("the archive names an image only by the tag %q: save it with a full name, such as app:%s", ref, ref)
		}
		name, err := reference.ParseDockerRef(cmp.Or(full, ref))
		if err != nil {
			return nil, fmt.Errorf("image name %q: %w", cmp.Or(full, ref), err)
		}
		list = append(list, images.Image{Name: name.String(), Target: m})
	}
	return list, nil
}

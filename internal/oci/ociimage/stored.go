package ociimage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/release"
)

// Stored is an image under one of its names on a node.
type Stored struct {
	Name   string        `json:"name"`
	Digest digest.Digest `json:"digest"` // of its manifest or index
	Size   uint64        `json:"size"`
	Pinned bool          `json:"pinned"` // imported or installed, not pulled
}

func pinned(image images.Image) bool { return image.Labels[pinnedLabel] == "pinned" }

// isAlias reports whether a name is one that CRI adds to a pulled image: its ID, or its repository
// with its digest.
func isAlias(image images.Image) bool {
	return !pinned(image) && (strings.HasPrefix(image.Name, "sha256:") || strings.Contains(image.Name, "@"))
}

// listStored returns the images of the containerd at socket. An image with a tag is not listed
// under its digest too.
func listStored(ctx context.Context, socket string) (list []Stored, err error) {
	err = connect(ctx, socket, func(ctx context.Context, d *daemon) error {
		all, err := d.ImageService().List(ctx)
		if err != nil {
			return fmt.Errorf("list containerd's images: %w", err)
		}
		usable, err := cri.NewImageServiceClient(d.conn).ListImages(ctx, &cri.ListImagesRequest{})
		if err != nil {
			return fmt.Errorf("list CRI's images: %w", err)
		}
		byName := map[string]*cri.Image{}
		for _, image := range usable.Images {
			for _, name := range slices.Concat(image.RepoTags, image.RepoDigests) {
				byName[name] = image
			}
		}
		for _, image := range all {
			if c := byName[image.Name]; c != nil && (!isAlias(image) || len(c.RepoTags) == 0) {
				list = append(list, Stored{image.Name, image.Target.Digest, c.Size, pinned(image)})
			}
		}
		return nil
	})
	return list, err
}

// removeStored removes names from the containerd at socket, and returns those that it had. Unlike
// CRI's RemoveImage, it leaves an image's other tags. Running containers keep their files.
func removeStored(ctx context.Context, socket string, names []string) (removed []string, err error) {
	for _, name := range names {
		if name == release.Image() || name == release.PauseImage() {
			return nil, fmt.Errorf("the node needs %s to start pods: it can be removed after an upgrade", name)
		}
	}
	err = connect(ctx, socket, func(ctx context.Context, d *daemon) error {
		for _, name := range names {
			if err := d.remove(ctx, name); err == nil {
				removed = append(removed, name)
			} else if !errdefs.IsNotFound(err) {
				return fmt.Errorf("remove %s: %w", name, err)
			}
		}
		return nil
	})
	return removed, err
}

func (d *daemon) remove(ctx context.Context, name string) error {
	service := d.ImageService()
	image, err := service.Get(ctx, name)
	if err != nil {
		return err
	}
	others, err := service.List(ctx, fmt.Sprintf("target.digest==%q,name!=%q", image.Target.Digest, name))
	if err != nil {
		return err
	}
	// The aliases go with the last tag, or they would keep the files.
	if !slices.ContainsFunc(others, func(other images.Image) bool { return !isAlias(other) }) {
		for _, alias := range others {
			if err := service.Delete(ctx, alias.Name); err != nil && !errdefs.IsNotFound(err) {
				return err
			}
		}
	}
	return service.Delete(ctx, name)
}

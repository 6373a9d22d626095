package ociimage

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/release"
)

// sourceLabel is the image label that identifies the program an image was made from.
const sourceLabel = "xebec.io/source"

// Install makes the images in the containerd at socket, which must run on this host, unless it has
// them already. The result equals an Import of what Write writes.
//
// The program has some 150 MB, and hashing dominates the cost. An Import would hash it four times.
// Install lets containerd hash it once, and does not read it at all if its build ID is unchanged.
func Install(ctx context.Context, socket string, list ...Image) error {
	return withDaemon(ctx, socket, func(ctx context.Context, d *daemon) error {
		for _, image := range list {
			log := cmp.Or(image.Logger, slog.New(slog.DiscardHandler)).With("image", image.Names[0])
			if err := d.install(ctx, log, image); err != nil {
				return fmt.Errorf("make image %s from %s: %w", image.Names[0], image.Program, err)
			}
		}
		return nil
	})
}

func (d *daemon) install(ctx context.Context, log *slog.Logger, image Image) error {
	if err := checkStatic(image.Program); err != nil {
		return err
	}
	source, err := sourceID(image)
	if err != nil {
		return err
	}
	if have, err := d.hasImage(ctx, image.Names, source); have || err != nil {
		return err
	}
	start := time.Now()
	log.Info("image install: storing the layer", "program", image.Program)
	layer, err := d.storeLayer(ctx, log, image)
	if err != nil {
		return fmt.Errorf("store the layer: %w", err)
	}
	log.Info("image install: unpacking the layer", "bytes", layer.Size)
	if err := d.unpackLayer(ctx, layer.Digest, image); err != nil {
		return fmt.Errorf("unpack the layer: %w", err)
	}

	var l layout
	if err := l.addManifest(image, layer); err != nil {
		return err
	}
	for _, b := range l.blobs {
		if _, err := d.storeBlob(ctx, b.write); err != nil {
			return err
		}
	}
	var list []images.Image
	for i, name := range image.Names {
		list = append(list, images.Image{Name: name, Target: l.manifests[i], Labels: map[string]string{sourceLabel: source}})
	}
	if err := d.publish(ctx, list, replaceImported); err != nil {
		return err
	}
	log.Info("image install: finished", "duration", time.Since(start).Round(time.Millisecond))
	return nil
}

// sourceID identifies an image's content.
func sourceID(image Image) (string, error) {
	id, err := release.BuildID(image.Program)
	return digest.FromString(image.Path + "\x00" + id).String(), err
}

func (d *daemon) hasImage(ctx context.Context, names []string, source string) (bool, error) {
	for _, name := range names {
		image, err := d.ImageService().Get(ctx, name)
		if err != nil && !errdefs.IsNotFound(err) {
			return false, fmt.Errorf("look up the image: %w", err)
		}
		if image.Labels[sourceLabel] != source {
			return false, nil
		}
	}
	return true, nil
}

func (d *daemon) storeLayer(ctx context.Context, log *slog.Logger, image Image) (oci.Descriptor, error) {
	layer, err := d.storeBlob(ctx, func(w io.Writer) error {
		return writeLayer(io.MultiWriter(w, &progress{log: log, last: time.Now()}), image)
	})
	layer.MediaType = oci.MediaTypeImageLayer
	return layer, err
}

// storeBlob stores what write writes, and takes the digest from containerd.
func (d *daemon) storeBlob(ctx context.Context, write func(io.Writer) error) (oci.Descriptor, error) {
	w, err := content.OpenWriter(ctx, d.store())
	if err != nil {
		return oci.Descriptor{}, err
	}
	defer w.Close()
	buffered := bufio.NewWriterSize(struct{ io.Writer }{w}, 1<<20) // each write is a round trip
	if err := errors.Join(write(buffered), buffered.Flush()); err != nil {
		return oci.Descriptor{}, err
	}
	status, err := w.Status() // also fetches the digest
	if err != nil {
		return oci.Descriptor{}, err
	}
	blob := oci.Descriptor{Digest: w.Digest(), Size: status.Offset}
	if err := w.Commit(ctx, blob.Size, blob.Digest); err != nil && !errdefs.IsAlreadyExists(err) {
		return oci.Descriptor{}, err
	}
	return blob, nil
}

// unpackLayer makes the layer's snapshot from the program, which saves containerd from hashing the
// layer again. The snapshot of an image's first layer is named after the layer's digest.
func (d *daemon) unpackLayer(ctx context.Context, layer digest.Digest, image Image) error {
	service := d.SnapshotService(snapshotter)
	if _, err := service.Stat(ctx, layer.String()); !errdefs.IsNotFound(err) {
		return err
	}
	key := fmt.Sprintf(snapshots.UnpackKeyFormat, rand.Text(), layer)
	mounts, err := service.Prepare(ctx, key, "")
	if err != nil {
		return err
	}
	// Without a parent, the snapshot is a plain directory.
	if len(mounts) != 1 || mounts[0].Type != "bind" {
		return fmt.Errorf("the %s snapshotter returned unexpected mounts %v", snapshotter, mounts)
	}
	if err := extract(ctx, mounts[0], image); err != nil {
		return err
	}
	if err := service.Commit(ctx, layer.String(), key); err != nil && !errdefs.IsAlreadyExists(err) {
		return err
	}
	return nil
}

func extract(ctx context.Context, to mount.Mount, image Image) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(writeLayer(w, image)) }()
	if _, err := archive.Apply(ctx, to.Source, r); err != nil {
		return err
	}
	dir, err := os.Open(to.Source)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// progress logs how much has been written, every five seconds.
type progress struct {
	log   *slog.Logger
	last  time.Time
	bytes int
}

func (p *progress) Write(b []byte) (int, error) {
	p.bytes += len(b)
	if time.Since(p.last) >= 5*time.Second {
		p.last = time.Now()
		p.log.Info("image install: still storing the layer", "bytes", p.bytes)
	}
	return len(b), nil
}

package ociimage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/content/proxy"
	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	criNamespace = "k8s.io"
	snapshotter  = "overlayfs"
	pinnedLabel  = "io.cri-containerd.pinned"
)

// daemon is a connection to containerd, which serves its own API and CRI on one socket.
type daemon struct {
	*client.Client
	conn *grpc.ClientConn
}

// connect calls f with a context in CRI's namespace.
func connect(ctx context.Context, socket string, f func(context.Context, *daemon) error) error {
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return fmt.Errorf("connect to containerd at %s: %w", socket, err)
	}
	c, err := client.NewWithConn(conn, client.WithServices(client.WithContentStore(boundedReads{proxy.NewContentStore(conn)})))
	if err != nil {
		return errors.Join(fmt.Errorf("connect to containerd at %s: %w", socket, err), conn.Close())
	}
	defer c.Close()
	return f(namespaces.WithNamespace(ctx, criNamespace), &daemon{c, conn})
}

// withDaemon is connect under a lease. The lease protects what f stores from garbage collection;
// whatever no image refers to afterwards is collected.
func withDaemon(ctx context.Context, socket string, f func(context.Context, *daemon) error) error {
	return connect(ctx, socket, func(ctx context.Context, d *daemon) error {
		ctx, release, err := d.WithLease(ctx)
		if err != nil {
			return fmt.Errorf("connect to containerd at %s: %w", socket, err)
		}
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			_ = release(ctx) // a lease that stays expires after a day
		}()
		return f(ctx, d)
	})
}

// store returns the content store to write blobs to.
func (d *daemon) store() content.Store { return freshWrites{d.ContentStore()} }

// freshWrites gives each write a unique reference. containerd resumes an unfinished write with the
// same reference, which is only a file name such as layer.tar, and would so join the start of an
// interrupted archive to the end of the next one.
type freshWrites struct{ content.Store }

func (s freshWrites) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	return s.Store.Writer(ctx, append(opts, content.WithRef(rand.Text()))...)
}

// Walk finds nothing. containerd uses it to put a compressed layer that it happens to have into the
// manifest of a Docker archive, whose digest would then differ from node to node.
func (freshWrites) Walk(context.Context, content.WalkFunc, ...string) error { return nil }

// maxDocumentBytes bounds an index, a manifest or an image's configuration.
const maxDocumentBytes = 4 << 20

var errLargeDocument = fmt.Errorf("an index, manifest or configuration is larger than %d MiB", maxDocumentBytes>>20)

// boundedReads keeps a small compressed archive from exhausting this process's memory. containerd's
// client reads each JSON document into a buffer of the blob's size. Of a layer it reads only the
// start, because the daemon unpacks it.
type boundedReads struct{ content.Store }

func (s boundedReads) ReaderAt(ctx context.Context, d oci.Descriptor) (content.ReaderAt, error) {
	r, err := s.Store.ReaderAt(ctx, d)
	if err != nil || r.Size() <= maxDocumentBytes {
		return r, err
	}
	return largeBlob{r}, nil
}

// largeBlob claims to end one byte after the limit, and fails a read of that byte.
type largeBlob struct{ content.ReaderAt }

func (largeBlob) Size() int64 { return maxDocumentBytes + 1 }

func (b largeBlob) ReadAt(p []byte, offset int64) (int, error) {
	if offset+int64(len(p)) > maxDocumentBytes {
		return 0, errLargeDocument
	}
	return b.ReaderAt.ReadAt(p, offset)
}

// children returns what a blob refers to, and of an index the manifest that this platform runs.
func (d *daemon) children() images.HandlerFunc {
	return images.LimitManifests(images.FilterPlatforms(images.ChildrenHandler(d.ContentStore()), platforms.Default()), platforms.Default(), 1)
}

// onConflict says what publish does with a name that an imported image has.
type onConflict bool

const replaceImported, keepImported onConflict = false, true

// publish unpacks images whose blobs are stored, then names them and waits until pods can use them.
func (d *daemon) publish(ctx context.Context, list []images.Image, conflict onConflict) error {
	// The labels that this handler sets keep an image's blobs from being collected.
	keep := images.SetChildrenLabels(d.ContentStore(), d.children())
	for _, image := range list {
		err := client.NewImage(d.Client, image).Unpack(ctx, snapshotter, client.WithUnpackApplyOpts(diff.WithSyncFs(true)))
		if err == nil {
			err = images.Walk(ctx, keep, image.Target)
		}
		if err != nil {
			return fmt.Errorf("unpack %s for %s: %w", image.Name, platforms.DefaultString(), err)
		}
	}
	var names []string
	for _, image := range list {
		labels := map[string]string{"io.cri-containerd.image": "managed", pinnedLabel: "pinned"}
		maps.Copy(labels, image.Labels)
		image.Labels = labels
		_, err := d.ImageService().Create(ctx, image)
		if errdefs.IsAlreadyExists(err) {
			var old images.Image
			if old, err = d.ImageService().Get(ctx, image.Name); err == nil && (conflict == replaceImported || !pinned(old)) {
				_, err = d.ImageService().Update(ctx, image, "target", "labels")
			}
		}
		if err != nil {
			return fmt.Errorf("name image %s: %w", image.Name, err)
		}
		names = append(names, image.Name)
	}
	return d.waitForCRI(ctx, names)
}

// waitForCRI returns when the CRI service knows the images, which it learns by containerd's events.
func (d *daemon) waitForCRI(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	service := cri.NewImageServiceClient(d.conn)
	for _, name := range names {
		for {
			status, err := service.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: name}})
			if err != nil {
				return fmt.Errorf("look up image %s: %w", name, err)
			}
			if status.Image != nil {
				break
			}
			if !wait.For(ctx, 10*time.Millisecond) {
				return fmt.Errorf("image %s does not appear: %w", name, ctx.Err())
			}
		}
	}
	return nil
}

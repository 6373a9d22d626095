package ociimage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/content/proxy"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// CopyRoute is the path of CopyHandler on the kubelet's server.
//
// A copy is not an archive, whose names and sizes the sender would choose. Both nodes get the name
// and the descriptor from the caller, and walk the image from there in the same order. The stream is
// the blobs of that walk and nothing else. So the receiver knows each blob's size and digest before
// it reads it, and unpacks nothing that it has not verified.
const CopyRoute = "/xebec/v1/image-copies"

// maxDrainBytes bounds what is read of a failed copy so that the response gets through.
const maxDrainBytes = 256 << 20

var errNotImported = errors.New("the node has no such imported image")

// Copy copies an imported image to the node, from the first of the sources that offers it. The node
// keeps an image that was imported under the name meanwhile.
func (n Node) Copy(ctx context.Context, name string, target oci.Descriptor, sources []Node) error {
	descriptor, err := json.Marshal(target)
	if err != nil {
		return err
	}
	query := url.Values{"name": {name}, "target": {string(descriptor)}}
	receiver := Destination{n.Name, func(ctx context.Context, r io.Reader) ([]string, error) {
		return nil, n.call(ctx, http.MethodPut, CopyRoute, query, r, &response{})
	}}
	problem := errors.New("no other node of this architecture is ready")
	for _, source := range sources {
		offered, err := copyFrom(ctx, source, query, receiver)
		if err == nil {
			return nil
		}
		if problem = fmt.Errorf("from %s: %w", source.Name, err); offered {
			return problem // The fault may be the receiver's, and would cost a transfer for each source.
		}
	}
	return fmt.Errorf("no node offers it, so import it again or remove it: %w", problem)
}

func copyFrom(ctx context.Context, source Node, query url.Values, to Destination) (offered bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(nodeTimeout, cancel)
	// A POST, because permission to read a node's state is not one to take its images.
	blobs, err := source.open(ctx, http.MethodPost, CopyRoute, query, nil)
	silence.Stop()
	if err != nil {
		return false, err
	}
	defer blobs.Close()
	_, err = to.loadWithLimits(ctx, blobs, math.MaxInt64)
	return true, err
}

// CopyHandler sends and receives copies for the containerd at socket. Like Handler, it does not
// authenticate or authorize.
func CopyHandler(socket string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		image, err := requestedImage(r)
		if err == nil {
			err = connect(r.Context(), socket, func(ctx context.Context, d *daemon) error { return d.send(ctx, image, w) })
		}
		if err != nil { // After the first blob, this text fails the receiver's check.
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		}
	})
	mux.Handle("PUT /", jsonHandler(func(r *http.Request) (any, error) {
		image, err := requestedImage(r)
		if err == nil {
			err = withDaemon(r.Context(), socket, func(ctx context.Context, d *daemon) error { return d.receive(ctx, image, r.Body) })
		}
		_, _ = io.CopyN(io.Discard, r.Body, maxDrainBytes)
		return response{[]string{image.Name}}, err
	}))
	return mux
}

func requestedImage(r *http.Request) (images.Image, error) {
	image := images.Image{Name: r.URL.Query().Get("name")}
	if err := json.Unmarshal([]byte(r.URL.Query().Get("target")), &image.Target); err != nil || image.Target.Digest.Validate() != nil {
		return image, errors.New("the parameter target must be an OCI descriptor")
	}
	return image, nil
}

// send refuses an image that was pulled, since that may have taken a pod's secret.
func (d *daemon) send(ctx context.Context, image images.Image, w io.Writer) error {
	have, err := d.ImageService().Get(ctx, image.Name)
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	if !pinned(have) || have.Target.Digest != image.Target.Digest {
		return errNotImported
	}
	whole := proxy.NewContentStore(d.conn) // without the bound on documents
	return d.eachBlob(ctx, have.Target, func(blob oci.Descriptor) error {
		r, err := whole.ReaderAt(ctx, blob)
		if err != nil {
			return err
		}
		defer r.Close()
		// Each read is a round trip.
		_, err = io.CopyBuffer(struct{ io.Writer }{w}, content.NewReader(r), make([]byte, 1<<20))
		return err
	})
}

func (d *daemon) receive(ctx context.Context, image images.Image, r io.Reader) error {
	err := d.eachBlob(ctx, image.Target, func(blob oci.Descriptor) error {
		part := io.LimitReader(r, blob.Size)
		if err := content.WriteBlob(ctx, d.store(), blob.Digest.String(), part, blob); err != nil {
			return fmt.Errorf("receive blob %s: %w", blob.Digest, err)
		}
		_, err := io.Copy(io.Discard, part) // A blob that the store has already is not read.
		return err
	})
	if err != nil {
		return err
	}
	return d.publish(ctx, []images.Image{image}, keepImported)
}

// eachBlob calls f for the blobs that this platform needs, each before it is read for its children.
func (d *daemon) eachBlob(ctx context.Context, target oci.Descriptor, f func(oci.Descriptor) error) error {
	visit := func(_ context.Context, blob oci.Descriptor) ([]oci.Descriptor, error) { return nil, f(blob) }
	return images.Walk(ctx, images.Handlers(images.HandlerFunc(visit), d.children()), target)
}

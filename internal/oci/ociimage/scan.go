package ociimage

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// scan returns the records of an archive's images. It reads the archive as a node does, and so
// arrives at the same digests.
func scan(ctx context.Context, archive io.Reader) ([]Record, error) {
	index, err := readArchive(ctx, freshWrites{scanStore{blobs: map[digest.Digest][]byte{}}}, archive)
	if err != nil {
		return nil, err
	}
	all, err := allImages(index)
	var records []Record
	for _, image := range all {
		i := slices.IndexFunc(records, func(r Record) bool { return r.Name == image.Name })
		if i < 0 {
			i, records = len(records), append(records, Record{Name: image.Name})
		}
		t := image.Target
		records[i].Targets = append(records[i].Targets, oci.Descriptor{MediaType: t.MediaType, Digest: t.Digest, Size: t.Size, Platform: t.Platform})
	}
	return records, err
}

// layerStartBytes is enough to recognize a layer's compression.
const layerStartBytes = 64 << 10

// scanStore is the part of a content store that reading an archive needs. It keeps documents in
// memory, and of larger blobs only the start.
type scanStore struct {
	content.Store
	blobs map[digest.Digest][]byte
}

func (s scanStore) ReaderAt(_ context.Context, d oci.Descriptor) (content.ReaderAt, error) {
	text, ok := s.blobs[d.Digest]
	if !ok {
		return nil, errdefs.ErrNotFound
	}
	return scannedBlob{bytes.NewReader(text)}, nil
}

type scannedBlob struct{ *bytes.Reader }

func (scannedBlob) Close() error { return nil }

func (s scanStore) Writer(context.Context, ...content.WriterOpt) (content.Writer, error) {
	return &scanWriter{store: s, digester: digest.Canonical.Digester()}, nil
}

type scanWriter struct {
	content.Writer
	store    scanStore
	digester digest.Digester
	start    []byte
}

func (w *scanWriter) Write(p []byte) (int, error) {
	w.start = append(w.start, p[:min(len(p), maxDocumentBytes+1-len(w.start))]...)
	return w.digester.Hash().Write(p)
}

func (w *scanWriter) Commit(context.Context, int64, digest.Digest, ...content.Opt) error {
	if len(w.start) > maxDocumentBytes {
		w.start = bytes.Clone(w.start[:layerStartBytes])
	}
	w.store.blobs[w.digester.Digest()] = w.start
	return nil
}

func (*scanWriter) Status() (content.Status, error) { return content.Status{}, nil }
func (*scanWriter) Close() error                    { return nil }

package ociimage

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestDistributeServesTheNodesThatWork(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	archive := strings.Repeat("x", 3*trailerSize)
	// reading takes a pause before each part of the archive, and then a while to unpack.
	reading := func(pause, unpack time.Duration) func(context.Context, io.Reader) ([]string, error) {
		return func(ctx context.Context, r io.Reader) ([]string, error) {
			for range 3 {
				time.Sleep(pause)
				if _, err := io.CopyN(io.Discard, r, trailerSize); err != nil {
					return nil, err
				}
			}
			time.Sleep(unpack)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return []string{"app:1"}, nil
		}
	}
	bubbletest.Run(t, func(t *testing.T) {
		var out strings.Builder
		err := Distribute(t.Context(), "-", strings.NewReader(archive), []Destination{
			{"broken", func(context.Context, io.Reader) ([]string, error) { return nil, errors.New("disk full") }},
			{"stalled", reading(stallLimit+time.Second, 0)},
			{"hung", reading(0, unpackLimit+time.Second)},
			{"fast", reading(0, 0)},
			{"slow", reading(stallLimit-time.Second, unpackLimit-time.Second)},
		}, &out, nil)
		if want := "fast: app:1\nslow: app:1\n"; out.String() != want {
			t.Errorf("printed %q, want %q", &out, want)
		}
		for _, want := range []string{"3 of 5 nodes", "broken: disk full", "stalled: " + errStalled.Error(), "hung: " + errStalled.Error()} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %q in it", err, want)
			}
		}
	})
}

func TestDistributeRejectsWhatIsNoArchive(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for path, want := range map[string]string{"-": "empty", t.TempDir(): "is a directory: name an archive", "missing.tar": "no such file"} {
		if err := Distribute(t.Context(), path, strings.NewReader(""), nil, io.Discard, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q in it", path, err, want)
		}
	}
}

func TestImageNames(t *testing.T) {
	named := func(full, ref string) oci.Descriptor {
		return oci.Descriptor{Annotations: map[string]string{images.AnnotationImageName: full, oci.AnnotationRefName: ref}}
	}
	foreign := named("app:1", "")
	foreign.Platform = &oci.Platform{OS: "linux", Architecture: "s390x"}
	for _, c := range []struct {
		manifests []oci.Descriptor
		want      []string
		wantErr   string
	}{
		{manifests: []oci.Descriptor{named("", "app:1")}, want: []string{"docker.io/library/app:1"}},
		{manifests: []oci.Descriptor{named("my/app", "latest"), {}}, want: []string{"docker.io/my/app:latest"}},
		{manifests: []oci.Descriptor{foreign, named("", "x.test:5000/app:1")}, want: []string{"x.test:5000/app:1"}},
		{manifests: []oci.Descriptor{named("", "1.0")}, wantErr: `only by the tag "1.0"`},
		{manifests: []oci.Descriptor{named("", "App:1")}, wantErr: "lowercase"},
		{manifests: []oci.Descriptor{{}}, wantErr: "no named image"},
		{manifests: []oci.Descriptor{foreign}, wantErr: "is for linux/s390x"},
	} {
		list, err := namedImages(oci.Index{Manifests: c.manifests})
		var got []string
		for _, image := range list {
			got = append(got, image.Name)
		}
		if !slices.Equal(got, c.want) || (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%v: got %v, %v; want %v, %q", c.manifests, got, err, c.want, c.wantErr)
		}
	}
}

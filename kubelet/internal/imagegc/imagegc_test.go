package imagegc

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

// fakeRuntime has images of 10 bytes each on a disk of 100 bytes.
type fakeRuntime struct {
	cri.RuntimeServiceClient
	cri.ImageServiceClient

	mu           sync.Mutex
	images, used []string
	otherFiles   int64
}

func (r *fakeRuntime) ListImages(context.Context, *cri.ListImagesRequest, ...grpc.CallOption) (*cri.ListImagesResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := &cri.ListImagesResponse{}
	for _, id := range r.images {
		list.Images = append(list.Images, &cri.Image{Id: id, Size: 10, Pinned: id == "imported"})
	}
	return list, nil
}

func (r *fakeRuntime) ImageStatus(_ context.Context, request *cri.ImageStatusRequest, _ ...grpc.CallOption) (*cri.ImageStatusResponse, error) {
	return &cri.ImageStatusResponse{Image: &cri.Image{Id: strings.TrimSuffix(request.Image.Image, ":latest")}}, nil
}

func (r *fakeRuntime) RemoveImage(_ context.Context, request *cri.RemoveImageRequest, _ ...grpc.CallOption) (*cri.RemoveImageResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if request.Image.Image == "broken" {
		return nil, errors.New("input/output error")
	}
	r.images = slices.DeleteFunc(r.images, func(id string) bool { return id == request.Image.Image })
	return nil, nil
}

func (r *fakeRuntime) ListContainers(context.Context, *cri.ListContainersRequest, ...grpc.CallOption) (*cri.ListContainersResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := &cri.ListContainersResponse{}
	for _, id := range r.used {
		list.Containers = append(list.Containers, &cri.Container{ImageId: id})
	}
	return list, nil
}

func (r *fakeRuntime) fileSystem(context.Context) (stats.FileSystem, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return stats.FileSystem{Capacity: 100, Available: 100 - r.otherFiles - 10*int64(len(r.images))}, nil
}

func TestCollection(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &fakeRuntime{images: []string{"a-recent", "broken", "imported", "named", "running", "stale"}, used: []string{"a-recent", "running"}}
		c := &Collector{Config: Config{
			HighPercent: 85, LowPercent: 80, Runtime: r, Images: r, FileSystem: r.fileSystem,
			Needed: func() []string { return []string{"named:latest"} }, Logger: slog.New(slog.DiscardHandler),
		}}
		go c.Run(t.Context())
		expect := func(want string) {
			t.Helper()
			r.mu.Lock()
			defer r.mu.Unlock()
			if got := strings.Join(r.images, " "); got != want {
				t.Errorf("the images are %q, want %q", got, want)
			}
			r.used, r.otherFiles = []string{"running"}, 30
		}
		time.Sleep(2*interval + time.Second)
		expect("a-recent broken imported named running stale") // The disk was 60 % full. Now it is 90 %.
		time.Sleep(interval)
		expect("a-recent broken imported named running")
		if err := c.RemoveUnused(t.Context()); err == nil || !strings.Contains(err.Error(), "broken") {
			t.Errorf("the failed removal: %v", err)
		}
		expect("broken imported named running")
	})
}

// Package imagegc removes unused container images when the runtime's disk fills up.
//
// It never removes an image that is pinned, that a container was created from, or that a pod on the
// node names. Xebec pins its own images and all imported ones, because no registry has them.
package imagegc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

const (
	interval = 5 * time.Minute
	// minAge protects an image that was just pulled, except under disk pressure.
	minAge = 2 * time.Minute
)

// Config configures a Collector.
type Config struct {
	// When the disk is more than HighPercent full, images are removed until it is LowPercent full.
	// 0 and 100 disable that.
	HighPercent, LowPercent int

	Runtime    cri.RuntimeServiceClient
	Images     cri.ImageServiceClient
	FileSystem func(context.Context) (stats.FileSystem, error)
	// Needed returns the names of images that must stay even if no container uses them.
	Needed func() []string

	Logger *slog.Logger
}

// Collector removes images. It is safe for concurrent use.
type Collector struct {
	Config

	mu     sync.Mutex // held during a collection; guards images
	images map[string]image
}

// image is the history of an image, since the kubelet started.
type image struct {
	id                  string
	size                int64
	firstSeen, lastUsed time.Time
}

// Run keeps the disk below the high threshold until ctx is done.
func (c *Collector) Run(ctx context.Context) error {
	for wait.For(ctx, interval) {
		fs, err := c.FileSystem(ctx)
		if err == nil {
			err = c.free(ctx, excess(fs, c.HighPercent, c.LowPercent), minAge)
		}
		if err != nil && ctx.Err() == nil {
			c.Logger.Warn("image garbage collection failed", "err", err)
		}
	}
	return nil
}

// RemoveUnused removes every image that it may. It is for a node under disk pressure.
func (c *Collector) RemoveUnused(ctx context.Context) error { return c.free(ctx, math.MaxInt64, 0) }

// excess returns how many bytes have to be freed.
func excess(fs stats.FileSystem, high, low int) int64 {
	used := fs.Capacity - fs.Available
	if high == 0 || high == 100 || used <= fs.Capacity/100*int64(high) {
		return 0
	}
	return used - fs.Capacity/100*int64(low)
}

// free removes the least recently used images until their sizes add up to bytes.
func (c *Collector) free(ctx context.Context, bytes int64, minAge time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	unused, err := c.unused(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(unused, func(a, b image) int {
		return cmp.Or(a.lastUsed.Compare(b.lastUsed), a.firstSeen.Compare(b.firstSeen), cmp.Compare(a.id, b.id))
	})
	var errs []error
	for _, i := range unused {
		if bytes <= 0 || time.Since(i.firstSeen) < minAge {
			continue
		}
		if _, err := c.Images.RemoveImage(ctx, &cri.RemoveImageRequest{Image: &cri.ImageSpec{Image: i.id}}); err != nil {
			errs = append(errs, fmt.Errorf("remove image %s: %w", i.id, err))
			continue
		}
		c.Logger.Info("unused image removed", "image", i.id, "bytes", i.size)
		bytes -= i.size
	}
	return errors.Join(errs...)
}

// unused updates the history and returns the images that may be removed. It lists the images first,
// so that one which is pulled meanwhile is no candidate.
func (c *Collector) unused(ctx context.Context) ([]image, error) {
	images, err := c.Images.ListImages(ctx, &cri.ListImagesRequest{})
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	containers, err := c.Runtime.ListContainers(ctx, &cri.ListContainersRequest{})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	used := map[string]bool{}
	for _, container := range containers.Containers {
		used[container.ImageId], used[container.ImageRef], used[container.GetImage().GetImage()] = true, true, true
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(c.Needed()))) {
		// An invalid name is an error too, and must not stop the collection.
		if status, err := c.Images.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: name}}); err == nil {
			used[status.GetImage().GetId()] = true
		}
	}
	var unused []image
	now, history := time.Now(), map[string]image{}
	for _, listed := range images.Images {
		i, ok := c.images[listed.Id]
		if !ok {
			i = image{id: listed.Id, size: int64(listed.Size), firstSeen: now}
		}
		if used[i.id] {
			i.lastUsed = now
		} else if !listed.Pinned {
			unused = append(unused, i)
		}
		history[i.id] = i
	}
	c.images = history
	return unused, nil
}

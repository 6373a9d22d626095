//go:build linux && !client

package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	manifestTimeout = 30 * time.Minute
	// problemTimeout is how long problems may last while nothing else is in progress. Some pass by
	// themselves, such as a webhook whose pods are starting.
	problemTimeout = time.Minute
)

func withSets(ctx context.Context, f func(context.Context, manifestapi.Clients) error) error {
	return withCluster(ctx, func(ctx context.Context, cluster *access.Cluster) error {
		client, err := dynamic.NewForConfig(cluster.REST)
		if err != nil {
			return err
		}
		return f(ctx, manifestapi.Clients{Typed: cluster.Client, Dynamic: client})
	})
}

func storedManifests(ctx context.Context) (set *manifestapi.Set, err error) {
	err = withSets(ctx, func(ctx context.Context, c manifestapi.Clients) (err error) {
		set, err = manifestapi.Get(ctx, c.Dynamic, manifestapi.ClusterFile)
		return err
	})
	return set, err
}

// manifests returns what the masters have not achieved when it gives up waiting.
func (s *server) manifests(ctx context.Context) (unfinished []string, _ error) {
	start := time.Now()
	if err := withSets(ctx, func(ctx context.Context, c manifestapi.Clients) error {
		return manifestapi.Store(ctx, c, manifestapi.ClusterFile, s.Parts, 0)
	}); err != nil {
		return nil, fmt.Errorf("store the manifests: %w", err)
	}
	shown := map[string]bool{}
	for progressed := start; wait.For(ctx, 250*time.Millisecond); {
		set, err := storedManifests(ctx)
		switch {
		case err != nil:
			return nil, err
		case set == nil:
			return nil, errors.New("the ManifestSet was deleted meanwhile")
		case set.Ready():
			fmt.Fprintf(s.progress, "%-32s%5.1f s\n", "apply manifests and charts", time.Since(start).Seconds())
			return nil, nil
		}
		p := set.Status.Progress
		if p.ObservedGeneration != set.Generation {
			p = manifestapi.Progress{Waiting: []string{"no master has applied them yet: see `xebec status`"}}
		}
		for _, problem := range p.Problems {
			if !shown[problem] {
				shown[problem] = true
				fmt.Fprintf(s.progress, "warning: retrying: %s\n", problem)
			}
		}
		if len(p.Problems) == 0 || len(p.Waiting) > 0 {
			progressed = time.Now()
		}
		if time.Since(progressed) > problemTimeout || time.Since(start) > manifestTimeout {
			return append(slices.Concat(p.Problems, p.Waiting, p.Held), "see `xebec kubectl describe manifestset "+set.Name+"`"), nil
		}
	}
	return nil, ctx.Err()
}

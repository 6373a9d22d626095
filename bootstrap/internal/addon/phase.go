package addon

import (
	"context"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
)

// Phases install the add-ons that are not disabled, for a cluster with some usable nodes. All
// are created before any is awaited, so that their pods start together.
func Phases(disabled []string, connect func() (*rest.Config, error), c phase.Cluster, nodes int) []phase.Phase {
	enabled := slices.DeleteFunc(For(c), func(a Addon) bool { return slices.Contains(disabled, a.Name) })
	if len(enabled) == 0 {
		return nil
	}
	return []phase.Phase{Phase("start the add-ons", enabled, connect, c, nodes)}
}

// Phase installs the given add-ons.
func Phase(name string, addons []Addon, connect func() (*rest.Config, error), c phase.Cluster, nodes int) phase.Phase {
	return phase.Phase{Name: name, Run: func(ctx context.Context) error {
		config, err := connect()
		if err != nil {
			return err
		}
		return Install(ctx, config, c, nodes, addons...)
	}}
}

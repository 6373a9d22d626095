package bootstrap

import (
	"context"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
)

// AddonNames returns the names of the add-ons that a new cluster gets unless they are disabled.
func AddonNames() []string { return addon.Names() }

// addonPhases install the add-ons that are not disabled, for a cluster with some usable nodes. All
// are created before any is awaited, so that their pods start together.
func addonPhases(disabled []string, connect func() (*rest.Config, error), c phase.Cluster, nodes int) []phase.Phase {
	enabled := slices.DeleteFunc(addon.Standard(), func(a addon.Addon) bool { return slices.Contains(disabled, a.Name) })
	if len(enabled) == 0 {
		return nil
	}
	return []phase.Phase{installPhase("start the add-ons", enabled, connect, c, nodes)}
}

// installPhase installs the given add-ons.
func installPhase(name string, addons []addon.Addon, connect func() (*rest.Config, error), c phase.Cluster, nodes int) phase.Phase {
	return phase.Phase{Name: name, Run: func(ctx context.Context) error {
		config, err := connect()
		if err != nil {
			return err
		}
		return addon.Install(ctx, config, c, nodes, addons...)
	}}
}

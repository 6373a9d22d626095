package admission

import "context"

// Check is the former name of Validate.
//
// Deprecated: Use [Validate].
func Check(ctx context.Context, a *Attributes, cluster Cluster) error {
	return Validate(ctx, a, cluster)
}

// Choose is the former name of NewPlugins.
//
// Deprecated: Use [NewPlugins].
func Choose(enable, disable []string) (Plugins, error) { return NewPlugins(enable, disable) }

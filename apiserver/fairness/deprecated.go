package fairness

import "context"

// Gate is the former name of Controller.
//
// Deprecated: Use [Controller].
type Gate = Controller

// Settled is the former name of WatchInitialized.
//
// Deprecated: Use [WatchInitialized].
func Settled(ctx context.Context) { WatchInitialized(ctx) }

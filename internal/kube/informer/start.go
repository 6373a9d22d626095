package informer

import (
	"context"

	"k8s.io/client-go/informers"
)

// Start starts the factory's informers. The caller defers stop, which cancels them and waits.
//
// Deferring the factory's Shutdown is not enough: it waits for ctx, so a caller that returns an error
// or panics while ctx is live would block forever, with the error or panic unseen.
func Start(ctx context.Context, factory informers.SharedInformerFactory) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	factory.StartWithContext(ctx)
	return func() {
		cancel()
		factory.Shutdown()
	}
}

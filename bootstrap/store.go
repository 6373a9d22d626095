//go:build linux && !client

package bootstrap

import (
	"context"

	"github.com/xebec-io/xebec/bootstrap/internal/standalone"
)

// StoreConfig describes a store member that runs alone, in place of an etcd.
type StoreConfig = standalone.Config

// RunStore opens the log and the listeners, and runs the member until ctx is cancelled.
func RunStore(ctx context.Context, c StoreConfig) error { return standalone.Run(ctx, c) }

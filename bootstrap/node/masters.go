package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/disk"
)

// The masters that a node has learned are kept on disk: those in its settings may all be replaced.
func (c Config) mastersFile() string { return filepath.Join(c.DataDir, "masters") }

// knownMasters returns the configured masters and those last learned.
func (c Config) knownMasters() []string {
	learned, _ := os.ReadFile(c.mastersFile())
	return slices.Compact(slices.Sorted(slices.Values(append(strings.Fields(string(learned)), c.Masters...))))
}

func (c Config) rememberMasters(masters []string) error {
	text := strings.Join(slices.Sorted(slices.Values(masters)), "\n") + "\n"
	if old, _ := os.ReadFile(c.mastersFile()); len(masters) == 0 || string(old) == text {
		return nil
	}
	return disk.ReplaceFile(c.mastersFile(), []byte(text), 0o644)
}

func (n *node) followMasters(ctx context.Context) error {
	return client.FollowMasters(ctx, n.asProxy, func(masters []string) {
		n.masters.Set(masters)
		if err := n.rememberMasters(masters); err != nil {
			n.Logger.Warn("saving the list of masters failed", "err", err)
		}
	})
}

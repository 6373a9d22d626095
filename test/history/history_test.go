// Package history tests undo on a real cluster whose masters are killed.
package history

import (
	"flag"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/test/internal/undotest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	rounds = flag.Int("history.rounds", 0, "how many undos to make, each with up to two kills")
	seed   = flag.Uint64("history.seed", 1, "seed of the changes")
)

func TestUndoWhileMastersAreKilled(t *testing.T) {
	if *rounds == 0 {
		t.Skip("run `make test-history`")
	}
	c := uptest.Start(t, "--nodes=1", "--disable=volumes,snapshots,ingress,metrics,logs")
	config, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	kills := 0
	undotest.Run(t, config, *seed, *rounds, func() {
		c.Up()
		c.PowerOff(c.Leader())
		kills++
	})
	t.Logf("the store's leader was killed %d times", kills)
}

package epoch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func at(cluster, member uint64, epoch, revision kv.Revision) Position {
	return Position{Cluster: cluster, Member: member, Epoch: epoch, Revision: revision}
}

func TestGuard(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct {
		what     string
		position Position
		unready  bool
		want     string
	}{
		{"the first store", at(1, 1, 0, 100), false, "<nil>"},
		{"a member without a quorum", at(1, 2, 0, 100), true, "<nil>"},
		{"a member that lags", at(1, 2, 0, 90), true, "not ready"},
		{"that member, caught up", at(1, 2, 0, 110), false, "<nil>"},
		{"an older release", Position{}, false, "<nil>"},
		{"a store that began empty", at(2, 9, 0, 500), false, "another cluster"},
		{"a disk that was rolled back", at(1, 1, 0, 50), false, "--above 100`"},
		{"the same after further writes", at(1, 1, 0, 500), false, "lost writes"},
		{"a member that joins it later", at(1, 3, 0, 500), false, "lost writes"},
		{"a recovery", at(3, 1, 1000, 1001), false, "<nil>"},
		{"a recovery of the same second", at(4, 1, 1000, 1000), false, "<nil>"},
		{"the first of the two", at(3, 1, 1000, 1002), false, "another cluster"},
		{"the masters that it gave up", at(1, 2, 0, 5000), false, "before the last recovery"},
	} {
		g := OpenGuard(dir, func(_ context.Context, _, path string) (Position, error) {
			if path == Ready && step.unready {
				return Position{}, errors.New("not ready")
			}
			return step.position, nil
		})
		if err := g.Admit(t.Context(), "m"); !strings.Contains(fmt.Sprint(err), step.want) {
			t.Errorf("%s: got %v, want %s", step.what, err, step.want)
		}
		if err := g.Save(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSlowResponseIsNoRollback(t *testing.T) {
	var g *Guard
	g = OpenGuard(t.TempDir(), func(ctx context.Context, master, _ string) (Position, error) {
		if master == "slow" {
			return at(1, 1, 0, 100), g.Check(ctx, "fast")
		}
		return at(1, 2, 0, 101), nil
	})
	if err := g.Check(t.Context(), "slow"); err != nil || g.Revision() != 101 {
		t.Errorf("got %v at revision %d", err, g.Revision())
	}
}

// The snapshot of a master from the time when it was the only one has a quorum of its own.
func TestOneRolledBackMasterLeavesTheOthersInUse(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		masters := map[string]Position{"healthy": at(1, 2, 0, 100), "old": at(1, 1, 0, 5)}
		g := OpenGuard(t.TempDir(), func(_ context.Context, master, _ string) (Position, error) { return masters[master], nil })
		for _, master := range []string{"healthy", "old", "healthy", "old", "healthy", "healthy", "healthy", "healthy"} {
			if err := g.Check(t.Context(), master); (err == nil) != (master == "healthy") {
				t.Errorf("%s: got %v", master, err)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

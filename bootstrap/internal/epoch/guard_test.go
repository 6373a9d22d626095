package epoch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestGuard(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct {
		what     string
		position Position // cluster, member, epoch, revision
		unready  bool
		want     string
	}{
		{"the first store", Position{1, 1, 0, 100}, false, "<nil>"},
		{"a member without a quorum", Position{1, 2, 0, 100}, true, "<nil>"},
		{"a member that lags", Position{1, 2, 0, 90}, true, "not ready"},
		{"that member, caught up", Position{1, 2, 0, 110}, false, "<nil>"},
		{"an older release", Position{}, false, "<nil>"},
		{"a store that began empty", Position{2, 9, 0, 500}, false, "another cluster"},
		{"a disk that was rolled back", Position{1, 1, 0, 50}, false, "--above 100`"},
		{"the same after further writes", Position{1, 1, 0, 500}, false, "lost writes"},
		{"the others", Position{1, 2, 0, 120}, false, "<nil>"},
		{"a recovery", Position{3, 1, 1000, 1001}, false, "<nil>"},
		{"the masters that it gave up", Position{1, 2, 0, 5000}, false, "before the last recovery"},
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
			return Position{1, 1, 0, 100}, g.Check(ctx, "fast")
		}
		return Position{1, 2, 0, 101}, nil
	})
	if err := g.Check(t.Context(), "slow"); err != nil || g.Revision() != 101 {
		t.Errorf("got %v at revision %d", err, g.Revision())
	}
}

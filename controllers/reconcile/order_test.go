package reconcile

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestOrderOfKeys(t *testing.T) {
	for prefersChanges, want := range map[bool]string{false: "abcdeWXYZ", true: "aWdbXYZce"} {
		bubbletest.Run(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var loop *Loop[rune]
			got := ""
			loop = NewLoop(Config{Logger: slog.New(slog.DiscardHandler), Lifetime: ctx}, "test", 1, func(_ context.Context, key rune) error {
				if got += string(key); key == 'a' {
					for _, changed := range "WdXYZ" {
						loop.Add(changed)
					}
				}
				return nil
			})
			if prefersChanges {
				loop.PreferChanges()
			}
			for _, key := range "abcde" {
				loop.Add(key)
			}
			go loop.Run(ctx)
			synctest.Wait()
			if got != want {
				t.Errorf("PreferChanges %v: reconciled %s, want %s", prefersChanges, got, want)
			}
		})
	}
}

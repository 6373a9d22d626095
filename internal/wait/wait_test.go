package wait

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestFor(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if !For(ctx, 40*time.Second) {
			t.Error("the first wait was cut")
		}
		if For(ctx, 40*time.Second) {
			t.Error("the second wait outlived its context")
		}
		if got := time.Since(start); got != time.Minute {
			t.Errorf("both took %v", got)
		}
	})
}

func TestBackoff(t *testing.T) {
	b, seen := Backoff{First: time.Second, Max: 5 * time.Second}, map[time.Duration]bool{}
	for range 10 {
		for i, seconds := range []int{1, 2, 4, 5, 5} {
			got, most := b.Next(), time.Duration(seconds)*time.Second
			if seen[got] = true; got > most || got < most*3/4 || b.Failures() != i+1 {
				t.Fatalf("failure %d waits %v, want up to a quarter less than %v", b.Failures(), got, most)
			}
		}
		b.Reset()
	}
	if len(seen) < 10 {
		t.Errorf("there is no jitter: %v", seen)
	}
}

func TestFirst(t *testing.T) {
	for candidates, want := range map[string]string{
		"a b":             "a after 0s: <nil>",
		"hangs refuses b": "b after 1s: <nil>",
		"refuses hangs":   " after 1m0s: refuses\nhangs",
		"":                " after 0s: no address is known",
	} {
		bubbletest.Run(t, func(t *testing.T) {
			start := time.Now()
			winner, err := First(t.Context(), time.Second, strings.Fields(candidates), func(ctx context.Context, c string) (string, error) {
				if c == "hangs" {
					For(ctx, time.Minute)
				} else if c != "refuses" {
					return c, nil
				}
				return c, errors.New(c)
			})
			if got := fmt.Sprintf("%s after %v: %v", winner, time.Since(start), err); got != want {
				t.Errorf("%s: got %q, want %q", candidates, got, want)
			}
		})
	}
}

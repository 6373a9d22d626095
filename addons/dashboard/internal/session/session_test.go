package session

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func open(t *testing.T, s *Store[string], user string) string {
	t.Helper()
	secret, err := s.Open(user, func(context.Context) string { return user })
	if err != nil {
		t.Fatal(err)
	}
	return secret
}

func use(s *Store[string], secret string) error {
	return s.Use(context.Background(), secret, func(context.Context, string) error { return nil })
}

func stream(s *Store[string], secret string) error {
	return s.Use(context.Background(), secret, func(ctx context.Context, _ string) error {
		<-ctx.Done()
		return ctx.Err()
	})
}

func TestExpiry(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := &Store[string]{}
		start, idle, busy := time.Now(), open(t, s, "a"), open(t, s, "b")
		ended := make(chan error)
		go func() { ended <- stream(s, busy) }()
		time.Sleep(idleTimeout + time.Second)
		if a, b := use(s, idle), use(s, busy); !errors.Is(a, ErrUnknown) || b != nil {
			t.Errorf("after the idle timeout: the unused session gives %v, the one with a stream %v", a, b)
		}
		if err := <-ended; !errors.Is(err, ErrUnknown) || time.Since(start) != lifetime {
			t.Errorf("the stream ended with %v after %v, want %v", err, time.Since(start), lifetime)
		}
		if synctest.Wait(); len(s.sessions) > 0 {
			t.Errorf("%d sessions are still in memory", len(s.sessions))
		}
	})
}

func TestBounds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := &Store[string]{}
		defer s.EndAll()
		other, oldest := open(t, s, "other"), open(t, s, "a")
		for range maxPerUser {
			time.Sleep(time.Second)
			open(t, s, "a")
		}
		if a, b := use(s, oldest), use(s, other); !errors.Is(a, ErrUnknown) || b != nil {
			t.Errorf("the user's oldest session gives %v, another user's %v", a, b)
		}

		for range maxRequests {
			go stream(s, other)
		}
		if synctest.Wait(); !errors.Is(use(s, other), ErrBusy) {
			t.Error("a session has too many requests")
		}

		for i := range maxSessions - maxPerUser - 1 {
			open(t, s, fmt.Sprint(i))
		}
		if _, err := s.Open("late", nil); !errors.Is(err, ErrFull) {
			t.Errorf("one session too many gives %v", err)
		}
	})
}

func TestLinks(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := &Store[string]{}
		var codes []string
		for range maxLinks + 1 {
			codes = append(codes, s.NewLink())
		}
		if s.Redeem(codes[0]) || !s.Redeem(codes[1]) || s.Redeem(codes[1]) || s.Redeem("") {
			t.Error("want the oldest link dropped, and the next one valid once")
		}
		if time.Sleep(linkLifetime); s.Redeem(codes[2]) {
			t.Error("an expired link is valid")
		}
	})
}

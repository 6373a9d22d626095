package election

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes/fake"
)

// A leader that stops releases the Lease after its work has ended, and the other candidate takes
// over without waiting for the Lease to expire.
func TestSuccession(t *testing.T) {
	api := fake.NewClientset()
	timing := Timing{Lease: time.Hour, Renew: 30 * time.Minute, Retry: 5 * time.Millisecond}
	var leading atomic.Int32
	lead := func(started chan<- struct{}) func(context.Context) error {
		return func(ctx context.Context) error {
			if n := leading.Add(1); n != 1 {
				t.Errorf("%d lead at a time", n)
			}
			defer leading.Add(-1)
			close(started)
			<-ctx.Done()
			return nil
		}
	}
	ctx := t.Context()
	run := func(ctx context.Context, name string, started, ended chan struct{}) {
		defer close(ended)
		if err := Run(ctx, Config{Client: api, Name: "test", Identity: name, Timing: timing}, lead(started)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	first, stopFirst := context.WithCancel(ctx)
	defer stopFirst()
	second, stopSecond := context.WithCancel(ctx)
	defer stopSecond()
	firstLeads, firstEnded, secondLeads, secondEnded := make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})
	go run(first, "first", firstLeads, firstEnded)
	<-firstLeads
	go run(second, "second", secondLeads, secondEnded)
	stopFirst()
	<-firstEnded
	<-secondLeads
	stopSecond()
	<-secondEnded
}

func TestFailureOfTheWork(t *testing.T) {
	broken := errors.New("broken")
	err := Run(t.Context(), Config{Client: fake.NewClientset(), Name: "test", Identity: "one"}, func(context.Context) error { return broken })
	if !errors.Is(err, broken) {
		t.Errorf("Run returned %v, want the error of the work", err)
	}
}

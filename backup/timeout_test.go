package backup

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// slowToClose is a target whose objects are empty, and take a while to close.
type slowToClose struct {
	Target
	delay time.Duration
}

func (s slowToClose) Open(context.Context, string) (io.ReadCloser, error) { return s, nil }
func (s slowToClose) Read([]byte) (int, error)                            { return 0, io.EOF }
func (s slowToClose) Close() error                                        { time.Sleep(s.delay); return nil }

// A download ends in the background. A quick reader must not take those that are ending for a stall.
func TestCallWaitsForEarlierCalls(t *testing.T) {
	for delay, want := range map[time.Duration]error{time.Millisecond: nil, time.Hour: errTooMany} {
		bubbletest.Run(t, func(t *testing.T) {
			target := withTimeouts(slowToClose{delay: delay})
			defer target.drain(2 * time.Hour)
			read := func() error {
				object, err := target.open(t.Context(), "object")
				if err != nil {
					return err
				}
				return object.Close()
			}
			for range maxCalls {
				if err := read(); err != nil {
					t.Fatal(err)
				}
			}
			if err := read(); !errors.Is(err, want) {
				t.Errorf("with calls that end after %v: got %v, want %v", delay, err, want)
			}
		})
	}
}

package search

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestMemoryForANodesMessagesIsBounded(t *testing.T) {
	for name, tc := range map[string]struct {
		size, count int
		budget      int64
		want        error
	}{
		"short ones need no budget": {shortMessage - 3, 100, 0, io.EOF},
		"long ones share theirs":    {1 << 20, 3, 1 << 20, io.EOF},
		"the budget is spent":       {1 << 20, 1, 1 << 19, errTooLong},
		"longer than any line":      {maxMessage + 3*shortMessage, 1, longMessageBudget, errTooLong},
	} {
		text := strings.Repeat(`"`+strings.Repeat("x", tc.size)+"\"\n", tc.count)
		in := &watchedReader{Reader: strings.NewReader(text), watchdog: time.NewTimer(time.Hour), budget: semaphore.NewWeighted(tc.budget)}
		var err error
		for decoder := json.NewDecoder(in); err == nil; in.decoded = decoder.InputOffset() {
			err = decoder.Decode(new(string))
		}
		if !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

type trickle struct{}

func (trickle) Read(p []byte) (int, error) {
	time.Sleep(silenceTimeout / 2)
	return copy(p, " "), nil
}

func TestANodeThatTricklesIsGivenUp(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		if _, err := io.ReadAll(io.LimitReader(&watchedReader{Reader: trickle{}, watchdog: time.NewTimer(time.Hour)}, 100)); !errors.Is(err, errSlow) {
			t.Errorf("got %v", err)
		}
	})
}

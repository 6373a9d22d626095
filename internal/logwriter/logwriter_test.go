package logwriter

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

type destination struct {
	open  chan struct{}
	lines []string
}

func (d *destination) Write(line []byte) (int, error) {
	<-d.open
	d.lines = append(d.lines, string(line))
	return len(line), nil
}

func TestBlockedDestination(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		out := &destination{open: make(chan struct{})}
		log := New(out, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) })
		const total = 2000
		began := time.Now()
		for i := range total {
			log.Info(strings.Repeat("x", 1000), "n", i)
		}
		if took := time.Since(began); took != maxWait {
			t.Errorf("logging took %v, want %v", took, maxWait)
		}
		close(out.open)
		synctest.Wait()
		kept := len(out.lines) - 1
		for i, line := range out.lines[:kept] {
			if !strings.HasSuffix(line, fmt.Sprintf(" n=%d\n", i)) {
				t.Fatalf("line %d is %q", i, line)
			}
		}
		if last := out.lines[kept]; kept < 900 || !strings.HasSuffix(last, fmt.Sprintf(" count=%d\n", total-kept)) {
			t.Errorf("%d lines are followed by %q", kept, last)
		}
		log.Info("again")
		if last := out.lines[len(out.lines)-1]; !strings.Contains(last, "again") {
			t.Errorf("the call returned before its line was written; the last is %q", last)
		}
	})
}

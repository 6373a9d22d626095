package loglimit

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestLimits(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var out strings.Builder
		log := New(slog.New(slog.NewTextHandler(&out, nil)))
		expect := func(lines int, last string) {
			t.Helper()
			if got := out.String(); strings.Count(got, "\n") != lines || !strings.HasSuffix(got, last+"\n") {
				t.Fatalf("want %d lines that end with %q, got:\n%s", lines, last, got)
			}
			out.Reset()
		}
		for range 5 {
			log.Warn("a", "refused", "peer", "a")
		}
		expect(1, "peer=a")
		log.Warn("b", "refused", "peer", "b")
		expect(1, "peer=b suppressed=4")

		time.Sleep(Interval)
		for i := range 1000 {
			log.Warn(strconv.Itoa(i), "refused")
		}
		expect(maxLines, "msg=refused")
		time.Sleep(Interval)
		log.Warn("a", "refused")
		expect(1, "suppressed="+strconv.Itoa(1000-maxLines))
	})
}

package hosts

import (
	"fmt"
	"testing"
	"time"
)

// BenchmarkIdleHost measures everything that `xebec init` leaves running, the DNS pod included. The
// sandbox's first process is left out of the CPU time; its memory counts, because it shares pages.
func BenchmarkIdleHost(b *testing.B) {
	const settle, window, ticksPerSecond = 30 * time.Second, time.Minute, 100
	h := newSite(b).addHost()
	h.run("xebec init")
	sum := func(script string) (total float64) {
		_, err := fmt.Sscan(h.run(`for p in $(pgrep 'xebec|containerd|pause'); do `+script+`; done | awk '{s += $1} END {print s}'`), &total)
		h.must(err)
		return total
	}
	ticks := func() float64 { return sum(`[ $p = 1 ] || awk '{print $14 + $15 + $16 + $17}' /proc/$p/stat`) }
	time.Sleep(settle)
	for b.Loop() {
		before := ticks()
		time.Sleep(window)
		b.ReportMetric(100*(ticks()-before)/ticksPerSecond/window.Seconds(), "%core")
		b.ReportMetric(sum(`awk '/^Pss:/ {print $2}' /proc/$p/smaps_rollup`)*1024/1e6, "MB-PSS")
	}
}

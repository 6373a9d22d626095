package hosts

import (
	"fmt"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// BenchmarkIdleHost measures everything that `xebec init` leaves running. The host is the master,
// the node, containerd and the two supervisors that stand in for systemd. The pods of the default
// add-ons, with their shims and pause containers, are reported beside it.
func BenchmarkIdleHost(b *testing.B) {
	const settle, window, ticksPerSecond = time.Minute, 2 * time.Minute, 100
	h := hosttest.NewSite(b).AddHost()
	h.Run("xebec init")
	parts := map[string]string{ // command lines
		"host": `^[^ ]*/(xebec (supervise|server|node)|containerd) `,
		"pods": `^(/?xebec |[^ ]*/(containerd-shim|pause))`,
	}
	sum := func(part, script string) (total float64) {
		out := h.Run(`for p in $(pgrep -f '` + parts[part] + `'); do ` + script + `; done | awk '{s += $1} END {print s}'`)
		_, err := fmt.Sscan(out, &total)
		h.Must(err)
		return total
	}
	ticks := func(part string) float64 { return sum(part, `awk '{print $14 + $15 + $16 + $17}' /proc/$p/stat`) }
	syncs := func() (n float64) { // of the store's log
		_, err := fmt.Sscan(h.Run(`xebec kubectl get --raw /metrics | awk '/^etcd_disk_wal_fsync_duration_seconds_count/ {print $2}'`), &n)
		h.Must(err)
		return n
	}
	time.Sleep(settle)
	for b.Loop() {
		synced := syncs()
		before := map[string]float64{"host": ticks("host"), "pods": ticks("pods")}
		time.Sleep(window)
		for part := range parts {
			b.ReportMetric(100*(ticks(part)-before[part])/ticksPerSecond/window.Seconds(), part+"-%core")
			b.ReportMetric(sum(part, `awk '/^Pss:/ {print $2}' /proc/$p/smaps_rollup`)*1024/1e6, part+"-MB-PSS")
		}
		b.ReportMetric((syncs()-synced)*24/window.Hours(), "syncs/day")
	}
}

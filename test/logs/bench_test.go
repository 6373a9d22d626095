package logs

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/internal/testing/memorytest"
)

var benchLines = flag.Int("logs.lines", 10_000_000, "lines that the benchmark stores")

// BenchmarkLogs measures the add-on's idle memory, stores lines on one node, and times whole runs of
// `xebec logs`. It ends with the most expensive search, which must be stopped with a message.
func BenchmarkLogs(b *testing.B) {
	c := start(b)
	time.Sleep(30 * time.Second) // until the start's memory has been released
	pid := c.addon("node-1")
	b.ReportMetric(memorytest.Of(b, pid).Private+memorytest.Of(b, c.addon("node-2")).Private, "idle-MB-of-2-nodes")

	b.ReportMetric(float64(*benchLines)/c.fill(*benchLines).Seconds(), "stored-lines/s")
	c.awaitLogs("GET", "--tail=1")
	for name, args := range map[string][]string{
		"rare-word":   {"--grep=segfault"},
		"rare-regexp": {"-E", `--grep=segfault at \d+`},
		"tail":        {"--tail=10"},
	} {
		var times []float64
		for range 5 {
			began := time.Now()
			out, err := c.logs(args...)
			times = append(times, time.Since(began).Seconds())
			if c.must(err); bytes.Count(out, []byte("\n")) != 10 {
				b.Fatalf("%s found %.2000s", name, out)
			}
		}
		slices.Sort(times)
		b.ReportMetric(times[2], name+"-median-s")
		b.ReportMetric(times[4], name+"-worst-s")
	}

	began := time.Now()
	c.testExpensiveSearch()
	b.ReportMetric(time.Since(began).Seconds(), "stopped-after-s")
	b.ReportMetric(memorytest.Of(b, pid).Peak, "peak-MB")
	b.ReportMetric(0, "ns/op")
}

// fill gives node-1 the logs of ten removed pods, one after the other, each with one rare word. It
// returns the time that the add-on took for them.
func (c *cluster) fill(lines int) (took time.Duration) {
	root, random := c.Dir+"/node-1/data/kubelet/logs", rand.New(rand.NewPCG(1, 2))
	at := time.Now().Add(-time.Duration(lines) * time.Second / linesPerSecond).UTC()
	for pod := range 10 {
		file, err := os.Create(filepath.Join(root, logdir.Own, "next"))
		c.must(err)
		out, rare := bufio.NewWriterSize(file, 1<<20), random.IntN(lines/10)
		for i := range lines / 10 {
			at = at.Add(time.Second / linesPerSecond)
			out.Write(at.AppendFormat(out.AvailableBuffer(), time.RFC3339Nano))
			fmt.Fprintf(out, " stdout F level=info method=GET path=/api/items/%d status=200 duration=%dms request=%016x", random.IntN(1e6), random.IntN(500), random.Uint64())
			if i == rare {
				out.WriteString(" segfault at 4096")
			}
			out.WriteByte('\n')
		}
		c.must(out.Flush())
		c.must(file.Close())
		path := fmt.Sprintf("%s/%s/default_web-%d_uid/web/0.%d", root, logdir.Unread, pod, time.Now().UnixNano())
		c.must(os.MkdirAll(filepath.Dir(path), 0o700))
		c.must(os.Rename(file.Name(), path))
		began := time.Now()
		c.Eventually("the log is collected", func() error {
			if _, err := os.Stat(path); err == nil {
				return fmt.Errorf("%s is still there", path)
			}
			return nil
		})
		took += time.Since(began)
	}
	return took
}

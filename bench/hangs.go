package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// hangTime is how long a part hangs.
const hangTime = 10 * time.Second

// fault makes a part of a cluster hang, and blocks until ctx ends.
type fault func(ctx context.Context, c *Cluster) error

// during writes through all members while a fault lasts. It reports the writes that were
// acknowledged, and the longest time without one.
func during(inject fault) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		ctx, cancel := context.WithTimeout(ctx, hangTime)
		writes := &openWrites{gaps: gaps{last: time.Now()}}
		var gap time.Duration
		var writing sync.WaitGroup
		writing.Go(func() { writes.run(ctx, t); gap = writes.gaps.take() })
		err := inject(ctx, t.Cluster)
		cancel()
		writing.Wait()
		return Outcome{Operations: len(writes.latencies), Latencies: writes.latencies, Gap: gap}, err
	}
}

// slowLeader delays every sync of the member that leads at first. It uses strace, which treats both
// systems alike, and also slows down that member's other system calls.
func slowLeader(delay time.Duration) fault {
	return func(ctx context.Context, c *Cluster) error {
		leader, err := c.Leader(ctx, -1)
		if err != nil {
			return err
		}
		strace := exec.CommandContext(ctx, "strace", append(delaySyncs(delay), "-p", strconv.Itoa(c.members[leader].process.Process.Pid))...)
		strace.Cancel, strace.WaitDelay = func() error { return strace.Process.Signal(syscall.SIGTERM) }, time.Second
		if out, err := strace.CombinedOutput(); ctx.Err() == nil {
			return fmt.Errorf("delay the leader's syncs; this row needs strace and root: %v: %s", err, bytes.TrimSpace(out))
		}
		return nil
	}
}

// delaySyncs returns arguments for strace.
func delaySyncs(delay time.Duration) []string {
	const calls = "fsync,fdatasync"
	return []string{"-qq", "-f", "-o", os.DevNull, "-e", "trace=" + calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds())}
}

// deadConnections makes the open connections between members swallow their data. It needs
// Links.Delay, which puts relays between the members.
func deadConnections(ctx context.Context, c *Cluster) error {
	c.generation.Add(1)
	<-ctx.Done()
	return nil
}

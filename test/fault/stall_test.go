package fault

import (
	"context"
	"flag"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/program"
)

var (
	stalling = flag.Duration("fault.stalls", 0, "how long disks stall again and again")
	spinners = flag.Int("fault.spinners", runtime.NumCPU(), "cores that are kept busy meanwhile")
)

// A slow disk causes no election, because heartbeats do not wait for the log. The disks of some or
// all members repeatedly take half a second per write, on a machine without an idle core.
func TestStallsElectNobody(t *testing.T) {
	if *stalling == 0 {
		t.Skip("run `make test-stalls`")
	}
	const stall = 500 * time.Millisecond
	namespacetest.Need(t)
	n := newNetwork(t, 3)
	members := newMembers(t, program.Xebec(t), n)
	for _, m := range members {
		if !m.disk.hangs {
			t.Fatal("the disks of this machine cannot be made to hang")
		}
		m.start()
	}
	c := (&load{t: t, network: n}).client(members...)
	write := func() (term uint64, err error) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r, err := c.Put(ctx, "key", "value")
		if err != nil {
			return 0, err
		}
		return r.Header.RaftTerm, nil
	}
	waittest.UntilTrue(t, "the first write succeeds", func() bool { _, err := write(); return err == nil })
	first, err := write()
	check(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), *stalling)
	var beside sync.WaitGroup
	defer beside.Wait()
	defer cancel()
	for range *spinners {
		beside.Go(func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		})
	}
	beside.Go(func() {
		for wait.For(ctx, stall) {
			victims := rand.Perm(len(members))[:1+rand.IntN(len(members))]
			for _, on := range []bool{true, false} {
				for _, i := range victims {
					if err := members[i].disk.hang(on); err != nil {
						t.Errorf("freeze or thaw a disk: %v", err)
					}
				}
				wait.For(ctx, stall)
			}
		}
	})
	writes, stalled := 0, 0
	for ; wait.For(ctx, stall/5); writes++ {
		began := time.Now()
		if term, err := write(); err != nil || term != first {
			t.Fatalf("write %d: term %d after term %d: %v", writes, term, first, err)
		}
		if time.Since(began) > stall/2 {
			stalled++
		}
	}
	if stalled == 0 {
		t.Error("no write met a stalled disk")
	}
	t.Logf("%d writes in one term, %d of them waited for a disk", writes, stalled)
}

// Package fault injects faults into three real store processes on separate hosts while clients
// work, and then checks the clients' history for consistency.
package fault

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/client"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/program"
)

var (
	seeds = flag.Int("fault.seeds", 3, "how many seeds to try")
	first = flag.Uint64("fault.seed", 1, "the first of them")
	storm = flag.Duration("fault.time", 5*time.Second, "how long the trouble lasts")
	limit = flag.Duration("fault.limit", 0, "begin no seed after that time; 0: no limit")
)

// patience is how long the cluster may take to recover; a busy machine takes far longer than usual.
const patience = 2 * time.Minute

func TestSeeds(t *testing.T) {
	namespacetest.Need(t)
	xebec := program.Xebec(t)
	began := time.Now()
	for i := range *seeds {
		seed := *first + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if *limit == 0 || time.Since(began) < *limit {
				run(t, xebec, seed)
			}
		})
	}
}

func run(t *testing.T, xebec string, seed uint64) {
	n := newNetwork(t, 3)
	members := newMembers(t, xebec, n)
	for _, m := range members {
		m.start()
	}
	l := startLoad(t, seed, n, members)
	defer l.stopWatch()
	waittest.UntilTrue(t, "the first write succeeds", func() bool { return l.newest() > 1 })
	tr := startTrouble(t, seed, members)
	defer func() {
		if t.Failed() {
			report(t, tr, members, seed)
		}
	}()
	time.Sleep(*storm)
	tr.stop()

	// Now every member must be able to write.
	for i, m := range members {
		c := client.New(l.client(m))
		waittest.UntilTrue(t, fmt.Sprintf("member %d writes", i), func() bool {
			key := fmt.Appendf(nil, "%slast%d", plain, i)
			put := &kv.PutRequest{Key: key, Value: fmt.Append(nil, time.Since(tr.began))}
			return l.do(&operation{client: -1 - i, write: &kv.TxnRequest{Then: []kv.Op{{Put: put}}}}, c) == nil
		})
	}
	l.stopWork()
	l.working.Wait()
	c := client.New(l.client(members...))
	waittest.UntilTrue(t, "all leases have ended", func() bool {
		o := &operation{client: -9, read: &kv.RangeRequest{Span: kv.Prefix([]byte(leased))}}
		return l.do(o, c) == nil && len(o.range_.KVs) == 0
	})
	waittest.UntilTrue(t, "the watchers have seen everything", func() bool { return l.reached(l.newest()) })
	l.stopWatch()
	l.watches.Wait()

	equal(t, l, members)
	if early := l.early(); len(early) > 0 {
		t.Errorf("leases: %s", strings.Join(early, "; "))
	}
	if err := l.history.judge(); err != nil {
		t.Error(err)
	}
	for i, m := range members {
		if lines := m.complaints(); len(lines) > 0 {
			t.Errorf("member %d logged:\n%s", i, strings.Join(lines, ""))
		}
	}
	t.Log(l.summary(), starts(members))
}

// equal compares the data of the members.
func equal(t *testing.T, l *load, members []*member) {
	t.Helper()
	revision := int64(l.newest())
	var hashes []string
	for _, m := range members {
		c := l.client(m)
		waittest.UntilTrue(t, "a member tells its hash", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), operationTime)
			defer cancel()
			r, err := c.HashKV(ctx, m.host.url(clientPort), revision)
			if err == nil {
				hashes = append(hashes, fmt.Sprintf("%x at %d, compacted %d", r.Hash, r.HashRevision, r.CompactRevision))
			}
			return err == nil
		})
	}
	for _, h := range hashes {
		if h != hashes[0] {
			t.Errorf("the members' data differs: %v", hashes)
			return
		}
	}
}

func (l *load) newest() kv.Revision {
	l.history.mu.Lock()
	defer l.history.mu.Unlock()
	return l.history.revision
}

func (l *load) summary() string {
	count := map[outcome]int{}
	for _, o := range l.history.operations {
		count[o.outcome]++
	}
	return fmt.Sprintf("%d operations, %d not answered, %d leases, %d revisions;", count[known], count[unknown], len(l.leases), l.history.revision)
}

func starts(members []*member) string {
	total := 0
	for _, m := range members {
		m.mu.Lock()
		total += m.starts
		m.mu.Unlock()
	}
	return fmt.Sprintf("processes started %d times", total)
}

// report describes a failure and how to replay it. The seed fixes the faults, but not the
// scheduling of the processes.
func report(t *testing.T, tr *trouble, members []*member, seed uint64) {
	t.Logf("see it again, perhaps after some tries: go test ./test/fault -count=1 -fault.seeds=1 -fault.seed=%d -fault.time=%v", seed, *storm)
	t.Log(strings.Join(tr.log, "\n"))
	for i, m := range members {
		log, _ := os.ReadFile(m.log)
		t.Logf("the last words of member %d:\n%s", i, log[max(0, len(log)-4000):])
	}
}

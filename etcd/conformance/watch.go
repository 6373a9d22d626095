package conformance

import (
	"context"
	"errors"
	"fmt"

	"github.com/xebec-io/xebec/api/kv"
)

func (c *checker) watch(r kv.WatchRequest) Watch {
	c.Helper()
	w, err := c.kv.Watch(c.ctx, r)
	if err != nil {
		c.Fatalf("watch: %v", err)
	}
	c.Cleanup(w.Close)
	return w
}

// next collects n events, each written as "+name=value" or "-name", and checks their revisions.
func (c *checker) next(w Watch, n int) []string {
	c.Helper()
	var out []string
	var last kv.Revision
	for len(out) < n {
		resp, err := w.Next(c.ctx)
		if err != nil {
			c.Fatalf("after %v: %v", out, err)
		}
		for _, e := range resp.Events {
			if e.KV.ModRevision < last {
				c.Errorf("revision %d comes after %d", e.KV.ModRevision, last)
			}
			last = e.KV.ModRevision
			name := string(e.KV.Key[len(c.prefix):])
			if e.Type == kv.EventDelete {
				out = append(out, "-"+name)
			} else {
				out = append(out, fmt.Sprintf("+%s=%s", name, e.KV.Value))
			}
		}
		if resp.Revision < last {
			c.Errorf("a response of revision %d holds an event of %d", resp.Revision, last)
		}
	}
	return out
}

func watchFromNow(c *checker) {
	c.put("before", "1")
	w := c.watch(kv.WatchRequest{Span: c.all()})
	c.put("a", "1")
	c.txn(&kv.TxnRequest{Then: []kv.Op{c.putOp("b", "1"), c.putOp("c", "1")}})
	c.delete("a")
	c.equal("events", c.next(w, 4), []string{"+a=1", "+b=1", "+c=1", "-a"})
}

// A watch starts at a past revision and continues with live events, without a gap or a duplicate.
func watchFromPast(c *checker) {
	const half = 300
	var want []string
	first := c.put("k", "0")
	want = append(want, "+k=0")
	write := func(from, to int) {
		for i := from; i < to; i++ {
			c.put("k", fmt.Sprint(i))
			want = append(want, fmt.Sprintf("+k=%d", i))
		}
	}
	write(1, half)
	w := c.watch(kv.WatchRequest{Span: kv.Span{Key: c.key("k")}, Start: first})
	write(half, 2*half)
	c.equal("events", c.next(w, len(want)), want)
}

func watchFilters(c *checker) {
	first := c.put("a", "1")
	c.put("a", "2")
	c.delete("a")
	c.put("b", "1")
	c.equal("without deletions", c.next(c.watch(kv.WatchRequest{Span: c.all(), Start: first, NoDelete: true}), 3), []string{"+a=1", "+a=2", "+b=1"})
	c.equal("without puts", c.next(c.watch(kv.WatchRequest{Span: c.all(), Start: first, NoPut: true}), 1), []string{"-a"})

	w := c.watch(kv.WatchRequest{Span: kv.Span{Key: c.key("a")}, Start: first, PrevKV: true})
	var old []string
	for len(old) < 3 {
		resp, err := w.Next(c.ctx)
		if err != nil {
			c.Fatal(err)
		}
		for _, e := range resp.Events {
			if e.PrevKV == nil {
				old = append(old, "nothing")
			} else {
				old = append(old, string(e.PrevKV.Value))
			}
		}
	}
	c.equal("what was replaced", old, []string{"nothing", "1", "2"})
}

// An idle watch learns that the store has moved on.
func watchProgress(c *checker) {
	w := c.watch(kv.WatchRequest{Span: kv.Span{Key: c.key("idle")}})
	revision := c.put("other", "1")
	for {
		resp, err := w.Next(c.ctx)
		if err != nil {
			c.Fatalf("waiting for revision %d: %v", revision, err)
		}
		if len(resp.Events) > 0 {
			c.Fatalf("unexpected events %+v", resp.Events)
		}
		if resp.Revision >= revision {
			return
		}
	}
}

func watchContext(c *checker) {
	w := c.watch(kv.WatchRequest{Span: c.all()})
	cause := errors.New("enough")
	ctx, cancel := context.WithCancelCause(c.ctx)
	cancel(cause)
	_, err := w.Next(ctx)
	c.refused("next", err, cause)
	// The watch itself lives on.
	c.put("a", "1")
	c.equal("events", c.next(w, 1), []string{"+a=1"})
}

func compaction(c *checker) {
	first := c.put("a", "1")
	c.put("a", "2")
	last := c.put("b", "1")
	if err := c.kv.Compact(c.ctx, last); err != nil {
		c.Fatalf("compact: %v", err)
	}
	c.refused("compacting again", c.kv.Compact(c.ctx, first), kv.ErrCompacted)
	c.refused("compacting the future", c.kv.Compact(c.ctx, last+1_000_000), kv.ErrFutureRevision)
	_, err := c.kv.Range(c.ctx, &kv.RangeRequest{Span: c.all(), Revision: first})
	c.refused("reading the past", err, kv.ErrCompacted)
	got := c.get(kv.RangeRequest{Span: c.all(), Revision: last})
	c.equal("at the compacted revision", c.names(got.KVs), []string{"a", "b"})

	// The store may return the error from Watch or from the first Next.
	w, err := c.kv.Watch(c.ctx, kv.WatchRequest{Span: c.all(), Start: first})
	if err == nil {
		defer w.Close()
		_, err = w.Next(c.ctx)
	}
	c.refused("watching the past", err, kv.ErrCompacted)
}

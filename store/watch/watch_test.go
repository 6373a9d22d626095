package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
)

func put(key string, rev kv.Revision) kv.Event {
	return kv.Event{KV: kv.KeyValue{Key: []byte(key), ModRevision: rev, CreateRevision: rev, Version: 1}}
}

func noPrevious(int) (*kv.KeyValue, error) { return nil, nil }

// keys polls once and returns the keys of the events.
func keys(t *testing.T, c *Cursor) (keys []string, revision kv.Revision, found Found) {
	t.Helper()
	events, revision, found, err := c.Poll()
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		keys = append(keys, string(e.KV.Key))
	}
	return keys, revision, found
}

func TestCursorSeesItsSpanInOrder(t *testing.T) {
	l := NewLog(1<<20, 1)
	woken := 0
	c := l.Open(Interest{Span: kv.Prefix([]byte("b"))}, 0, func() { woken++ })
	if _, revision, found := keys(t, c); found != Nothing || revision != 1 {
		t.Fatalf("a new cursor found %v at %d", found, revision)
	}
	l.Append(2, []kv.Event{put("a", 2)}, noPrevious)
	if woken != 0 {
		t.Error("woken by a key outside of the span")
	}
	l.Append(3, []kv.Event{put("b1", 3), put("c", 3), put("b2", 3)}, noPrevious)
	l.Append(4, []kv.Event{put("b3", 4)}, noPrevious)
	if woken != 1 {
		t.Errorf("woken %d times before polling again, want once", woken)
	}
	if got, revision, _ := keys(t, c); !slices.Equal(got, []string{"b1", "b2", "b3"}) || revision != 4 {
		t.Errorf("got %q up to %d", got, revision)
	}
	c.Close()
	if l.bytes != 2*batchOverhead || len(l.groups) != 0 || l.ranges.root != nil {
		t.Errorf("%d bytes and %d groups remain", l.bytes, len(l.groups))
	}
}

func TestSkipOnlyWithoutWatchers(t *testing.T) {
	l := NewLog(1<<20, 1)
	if !l.Skip(5) {
		t.Fatal("a log without watchers did not skip")
	}
	c := l.Open(Interest{Span: kv.Prefix(nil)}, 3, func() {})
	if _, revision, found := keys(t, c); found != Gone || revision != 5 {
		t.Errorf("a cursor before the skipped revisions found %v up to %d, want the history up to 5", found, revision)
	}
	if l.Skip(6) {
		t.Error("a log with a watcher skipped")
	}
}

func TestExpire(t *testing.T) {
	l := NewLog(1<<20, 1)
	current := l.Open(Interest{Span: kv.Prefix([]byte("k"))}, 0, func() {})
	slow := l.Open(Interest{Span: kv.Prefix([]byte("k"))}, 0, func() {})
	l.Append(2, []kv.Event{put("k1", 2)}, noPrevious)
	keys(t, current)
	l.Expire()
	l.Append(3, []kv.Event{put("k2", 3)}, noPrevious)
	l.Expire()
	if got, _, _ := keys(t, current); !slices.Equal(got, []string{"k2"}) {
		t.Errorf("the current cursor got %q", got)
	}
	if got, _, found := keys(t, slow); found != Gone {
		t.Errorf("the slow cursor got %q, %v", got, found)
	}
	if l.Expire(); l.bytes != 0 {
		t.Errorf("%d bytes remain", l.bytes)
	}
}

// A cursor that falls out of the window reads from the history up to the window's start, and then
// continues in memory.
func TestSlowCursorIsSentToTheHistory(t *testing.T) {
	l := NewLog(4*(batchOverhead+eventOverhead+1), 1)
	slow := l.Open(Interest{Span: kv.Span{Key: []byte("a")}}, 0, func() {})
	for rev := kv.Revision(2); rev <= 10; rev++ {
		l.Append(rev, []kv.Event{put("a", rev)}, noPrevious)
	}
	if _, to, found := keys(t, slow); found != Gone || to != 6 {
		t.Fatalf("found %v up to %d, want Gone up to 6", found, to)
	}
	slow.Advance(7)
	if got, revision, found := keys(t, slow); found != Events || len(got) != 4 || revision != 10 {
		t.Errorf("after the history: %q up to %d", got, revision)
	}
}

// A cursor with more to read than one Poll returns resumes where that Poll ended.
func TestLongWindow(t *testing.T) {
	l := NewLog(1<<20, 1)
	c := l.Open(Interest{Span: kv.Prefix([]byte("a"))}, 0, func() {})
	for rev := kv.Revision(2); rev < maxEvents+7; rev++ {
		l.Append(rev, []kv.Event{put("a", rev)}, noPrevious)
	}
	if got, revision, _ := keys(t, c); len(got) != maxEvents || revision != maxEvents+1 {
		t.Errorf("first %d events up to revision %d", len(got), revision)
	}
	if got, revision, _ := keys(t, c); len(got) != 5 || revision != maxEvents+6 {
		t.Errorf("then %d events up to revision %d", len(got), revision)
	}
}

func TestFiltersAndPrevious(t *testing.T) {
	l := NewLog(1<<20, 1)
	span := kv.Prefix([]byte("a"))
	plain := l.Open(Interest{Span: span}, 0, func() {})
	previous := l.Open(Interest{Span: span, PrevKV: true}, 0, func() {})
	deletions := l.Open(Interest{Span: span, NoPut: true}, 0, func() {})
	asked := 0
	old := &kv.KeyValue{Value: []byte("old")}
	gone := kv.Event{Type: kv.EventDelete, KV: kv.KeyValue{Key: []byte("a2"), ModRevision: 2}}
	l.Append(2, []kv.Event{put("a1", 2), gone}, func(int) (*kv.KeyValue, error) { asked++; return old, nil })
	if events, _, _, _ := plain.Poll(); len(events) != 2 || events[0].PrevKV != nil {
		t.Errorf("plain: %+v", events)
	}
	if events, _, _, _ := previous.Poll(); len(events) != 2 || events[0].PrevKV != old {
		t.Errorf("with previous: %+v", events)
	}
	if events, _, _, _ := deletions.Poll(); len(events) != 1 || events[0].Type != kv.EventDelete {
		t.Errorf("only deletions: %+v", events)
	}
	if asked != 2 {
		t.Errorf("asked for %d previous values, want one for each event", asked)
	}
}

func TestResetAndClose(t *testing.T) {
	l := NewLog(1<<20, 1)
	woken := 0
	caughtUp := l.Open(Interest{Span: kv.Span{Key: []byte("a")}}, 0, func() { woken++ })
	behind := l.Open(Interest{Span: kv.Span{Key: []byte("a")}}, 0, func() {})
	l.Append(2, []kv.Event{put("a", 2)}, noPrevious)
	keys(t, caughtUp)
	l.Append(3, []kv.Event{put("b", 3)}, noPrevious)
	keys(t, caughtUp)
	l.Reset(20)
	if woken != 1 {
		t.Errorf("woken %d times by the reset, want once", woken)
	}
	if _, to, found := keys(t, caughtUp); found != Gone || to != 20 || caughtUp.Next() != 4 {
		t.Errorf("caught up: %v from %d to %d, want the history from 4 to 20", found, caughtUp.Next(), to)
	}
	if _, _, found := keys(t, behind); found != Gone || behind.Next() != 2 {
		t.Errorf("behind: %v from %d, want the history from 2", found, behind.Next())
	}
	caughtUp.Advance(21)
	keys(t, caughtUp)
	l.Close(kv.ErrStopped)
	if _, _, _, err := caughtUp.Poll(); !errors.Is(err, kv.ErrStopped) || woken != 2 {
		t.Errorf("after closing: %v, woken %d times", err, woken)
	}
}

// If what was replaced cannot be read, no cursor gets the revision without it.
func TestPreviousFails(t *testing.T) {
	l := NewLog(1<<20, 1)
	broken := errors.New("broken disk")
	c := l.Open(Interest{Span: kv.Prefix([]byte("a")), PrevKV: true}, 0, func() {})
	if err := l.Append(2, []kv.Event{put("a", 2)}, func(int) (*kv.KeyValue, error) { return nil, broken }); !errors.Is(err, broken) {
		t.Errorf("appended with error %v", err)
	}
	if events, _, _, err := c.Poll(); !errors.Is(err, broken) {
		t.Errorf("polled %v with error %v", events, err)
	}
}

func TestIntervals(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	key := func() []byte { return fmt.Appendf(nil, "%02d", rnd.IntN(100)) }
	var tree intervals
	var groups []*group
	for round := range 3000 {
		if len(groups) > 0 && rnd.IntN(3) == 0 {
			i := rnd.IntN(len(groups))
			tree.remove(groups[i])
			groups = slices.Delete(groups, i, i+1)
		} else {
			g := &group{Interest: Interest{Span: kv.Span{Key: key(), End: key()}, PrevKV: rnd.IntN(2) == 0}}
			if rnd.IntN(5) == 0 {
				g.End = []byte{0}
			}
			if slices.ContainsFunc(groups, func(o *group) bool { return !before(o, g) && !before(g, o) }) {
				continue // the log makes one group of an interest
			}
			tree.insert(g)
			groups = append(groups, g)
		}
		if round%10 == 0 {
			k := key()
			found := map[*group]int{}
			tree.stab(k, func(g *group) { found[g]++ })
			for _, g := range groups {
				if want := g.Contains(k); want != (found[g] == 1) {
					t.Fatalf("%q in %q: found %d times", k, g.Span, found[g])
				}
				delete(found, g)
			}
			if len(found) > 0 {
				t.Fatalf("found %d groups that were removed", len(found))
			}
		}
	}
}

func BenchmarkFanOut(b *testing.B) {
	for _, watchers := range []int{1, 1000} {
		b.Run(fmt.Sprint(watchers), func(b *testing.B) {
			l := NewLog(1<<20, 0)
			var cursors []*Cursor
			for range watchers {
				cursors = append(cursors, l.Open(Interest{Span: kv.Prefix([]byte("a"))}, 0, func() {}))
			}
			events := []kv.Event{put("abc", 1)}
			b.ReportAllocs()
			for rev := kv.Revision(1); b.Loop(); rev++ {
				l.Append(rev, events, noPrevious)
				for _, c := range cursors {
					c.Poll()
				}
			}
		})
	}
}

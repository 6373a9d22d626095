package model

import (
	"fmt"
	"reflect"

	"github.com/xebec-io/xebec/api/kv"
)

// Watch checks one watcher's responses against the model. It checks the nine guarantees of etcd's
// robustness tests one by one, so that a failure names the violated one.
type Watch struct {
	Next kv.Revision // the first revision not yet seen, where the watcher resumes

	m        *Model
	request  kv.WatchRequest
	resumed  bool        // nothing was received since the watch started or resumed
	bookmark kv.Revision // the revision of the last progress on this connection
}

// Watch returns a checker for a watcher that starts at next.
func (m *Model) Watch(r kv.WatchRequest, next kv.Revision) *Watch {
	return &Watch{Next: next, m: m, request: r, resumed: true}
}

// Resume is called when the watcher reconnects, starting at Next.
func (w *Watch) Resume() { w.resumed, w.bookmark = true, 0 }

// Compacted checks a compaction error that names the revision floor. If it is justified, the
// watcher continues from there.
func (w *Watch) Compacted(floor kv.Revision) error {
	if w.Next >= floor || floor > w.m.floor {
		return fmt.Errorf("revision %d is called compacted up to %d, but everything from %d on can be read", w.Next, floor, w.m.floor)
	}
	w.Next = floor
	return nil
}

// response is a watch response together with the events that it must contain.
type response struct {
	*Watch
	got  []kv.Event
	upTo kv.Revision
	want []kv.Event // the matching events from Next to upTo or the last event, whichever is later
}

// guarantees lists etcd's watch guarantees under the names of its tests. Each check returns how a
// response violates it, or "".
var guarantees = []struct {
	name   string
	broken func(*response) string
}{
	{"filter", (*response).unwanted},
	{"ordered", (*response).disorder},
	{"bookmarkable", (*response).afterBookmark},
	{"unique", (*response).repeated},
	{"atomic", (*response).torn},
	{"resumable", (*response).lateStart},
	{"reliable", (*response).missing},
	{"prevKV", (*response).wrongPrevious},
	{"isCreate", (*response).wrongCreation},
	{"content", (*response).different},
}

// Take checks a response and records what the watcher has seen.
func (w *Watch) Take(r kv.WatchResponse) error {
	told := &response{Watch: w, got: r.Events, upTo: r.Revision}
	last := r.Revision
	for _, e := range r.Events {
		last = max(last, e.KV.ModRevision)
	}
	if last > w.m.Revision() {
		return fmt.Errorf("a watcher is told of revision %d, the newest is %d", last, w.m.Revision())
	}
	for rev := w.Next; rev <= last; rev++ {
		for _, e := range w.m.events[rev] {
			if w.wants(&e) {
				told.want = append(told.want, e)
			}
		}
	}
	for _, guarantee := range guarantees {
		if how := guarantee.broken(told); how != "" {
			return fmt.Errorf("watch %s..%s from %d is not %s: %s", w.request.Key, w.request.End, w.Next, guarantee.name, how)
		}
	}
	w.Next = max(w.Next, r.Revision+1)
	w.bookmark = max(w.bookmark, r.Revision)
	w.resumed = w.resumed && len(r.Events) == 0
	return nil
}

func (w *Watch) wants(e *kv.Event) bool {
	return w.request.Contains(e.KV.Key) && !(e.Type == kv.EventPut && w.request.NoPut) && !(e.Type == kv.EventDelete && w.request.NoDelete)
}

// unwanted finds an event that the watcher did not ask for.
func (r *response) unwanted() string {
	for i := range r.got {
		if !r.wants(&r.got[i]) {
			return fmt.Sprintf("%s at revision %d", r.got[i].KV.Key, r.got[i].KV.ModRevision)
		}
	}
	return ""
}

func (r *response) disorder() string {
	for i := 1; i < len(r.got); i++ {
		if before, now := r.got[i-1].KV.ModRevision, r.got[i].KV.ModRevision; now < before {
			return fmt.Sprintf("revision %d comes after %d", now, before)
		}
	}
	return ""
}

// afterBookmark finds an event at or before an earlier progress revision, or one that this
// response's progress skips.
func (r *response) afterBookmark() string {
	if r.upTo < r.bookmark {
		return fmt.Sprintf("everything up to %d was seen, now only up to %d", r.bookmark, r.upTo)
	}
	if len(r.got) > 0 && r.got[0].KV.ModRevision < r.Next {
		return fmt.Sprintf("revision %d comes after everything before %d was seen", r.got[0].KV.ModRevision, r.Next)
	}
	if len(r.got) > 0 && r.got[len(r.got)-1].KV.ModRevision > r.upTo {
		return fmt.Sprintf("it has revision %d, but was seen up to %d only", r.got[len(r.got)-1].KV.ModRevision, r.upTo)
	}
	if len(r.got) == 0 && len(r.want) > 0 {
		return fmt.Sprintf("everything up to %d is called seen, but not revision %d", r.upTo, r.want[0].KV.ModRevision)
	}
	return ""
}

// change identifies an event. Unlike etcd's API, the state machine can write a key several times in
// one revision.
type change struct {
	revision kv.Revision
	key      string
}

func count(events []kv.Event) map[change]int {
	n := map[change]int{}
	for i := range events {
		n[change{events[i].KV.ModRevision, string(events[i].KV.Key)}]++
	}
	return n
}

func (r *response) repeated() string {
	if len(r.got) <= len(r.want) && len(r.got) < 2 {
		return ""
	}
	want := count(r.want)
	for c, n := range count(r.got) {
		if n > want[c] {
			return fmt.Sprintf("%s at revision %d comes %d times, it happened %d times", c.key, c.revision, n, want[c])
		}
	}
	return ""
}

// torn finds a revision that was delivered only in part.
func (r *response) torn() string {
	parts, whole := map[kv.Revision]int{}, map[kv.Revision]int{}
	for i := range r.got {
		parts[r.got[i].KV.ModRevision]++
	}
	for i := range r.want {
		whole[r.want[i].KV.ModRevision]++
	}
	for rev, n := range parts {
		if n < whole[rev] {
			return fmt.Sprintf("%d of the %d events of revision %d", n, whole[rev], rev)
		}
	}
	return ""
}

func (r *response) lateStart() string {
	if r.resumed && len(r.got) > 0 && r.want[0].KV.ModRevision != r.got[0].KV.ModRevision {
		return fmt.Sprintf("it goes on with revision %d, %d was next", r.got[0].KV.ModRevision, r.want[0].KV.ModRevision)
	}
	return ""
}

func (r *response) missing() string {
	if len(r.got) == len(r.want) {
		return ""
	}
	got := count(r.got)
	for c, n := range count(r.want) {
		if got[c] < n {
			return fmt.Sprintf("%s at revision %d is missing", c.key, c.revision)
		}
	}
	return ""
}

// wrongPrevious finds an event with a wrong previous value. The value may be absent if it was
// compacted.
func (r *response) wrongPrevious() string {
	for i := range r.got {
		got, want := r.got[i].PrevKV, r.want[i].PrevKV
		if !r.request.PrevKV {
			want = nil
		}
		if got == nil && r.got[i].KV.ModRevision <= r.m.floor {
			want = nil
		}
		if !same(got, want) {
			return fmt.Sprintf("%s at revision %d replaced %+v, not %+v", r.got[i].KV.Key, r.got[i].KV.ModRevision, want, got)
		}
	}
	return ""
}

func same(a, b *kv.KeyValue) bool {
	if a == nil || b == nil {
		return a == b
	}
	x, y := *a, *b
	if len(x.Value) == 0 && len(y.Value) == 0 {
		x.Value, y.Value = nil, nil
	}
	return reflect.DeepEqual(x, y)
}

func (r *response) wrongCreation() string {
	for i := range r.got {
		got, want := &r.got[i].KV, &r.want[i].KV
		if (got.CreateRevision == got.ModRevision) != (want.CreateRevision == want.ModRevision) {
			return fmt.Sprintf("%s at revision %d: %+v, not %+v", got.Key, got.ModRevision, got, want)
		}
	}
	return ""
}

// different compares the remaining fields.
func (r *response) different() string {
	for i := range r.got {
		if r.got[i].Type != r.want[i].Type || !same(&r.got[i].KV, &r.want[i].KV) {
			return fmt.Sprintf("got %+v, not %+v", r.got[i], r.want[i])
		}
	}
	return ""
}

package cache

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

func podKind() *Kind {
	r := &registry.Resource{
		Version: "v1", Kind: "Pod", Name: "pods", Namespaced: true, Prefix: "pods", Index: "spec.nodeName", IndexPath: []protowire.Number{2, 10},
		New: func() registry.Object { return &corev1.Pod{} },
		Fields: func(obj registry.Object) fields.Set {
			return fields.Set{"spec.nodeName": obj.(*corev1.Pod).Spec.NodeName}
		},
	}
	k := newKind(r, nil, &progress{})
	k.reset(newItems(), 1)
	return k
}

// put delivers an event for a pod on a node, or for the pod's deletion if the node is empty.
func put(t *testing.T, k *Kind, revision kv.Revision, name, node string) {
	t.Helper()
	e := kv.Event{KV: kv.KeyValue{Key: []byte(k.Key("default", name)), ModRevision: revision}}
	if node == "" {
		e.Type = kv.EventDelete
	} else {
		pod := &corev1.Pod{}
		pod.Name, pod.Spec.NodeName = name, node
		var err error
		if e.KV.Value, err = codec.Store(k.Resource, pod); err != nil {
			t.Fatal(err)
		}
	}
	k.apply([]kv.Event{e})
	k.store.raise(revision)
}

func poll(t *testing.T, w *Watcher) (got []string) {
	t.Helper()
	for {
		events, seen, more, err := w.Poll(nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			got = append(got, fmt.Sprint(e.Type, " ", e.Object.Key[len("/registry/pods/default/"):], "@", e.Object.Revision))
		}
		if more != nil {
			return append(got, fmt.Sprint("seen ", seen))
		}
	}
}

func TestWatcherSeesItsScope(t *testing.T) {
	k := podKind()
	all, err := k.Watch(Scope{}, 1)
	if err != nil {
		t.Fatal(err)
	}
	_, onNode := k.StateAndWatch(Scope{Index: "n1"})
	one, err := k.Watch(Scope{Namespace: "default", Name: "a"}, 1)
	if err != nil {
		t.Fatal(err)
	}
	_, _, woken, _ := onNode.Poll(nil)

	put(t, k, 2, "b", "n2")
	select {
	case <-woken:
		t.Error("a watcher was woken by another node's pod")
	default:
	}
	put(t, k, 3, "a", "n1")
	<-woken
	put(t, k, 4, "a", "")

	if got, want := poll(t, all), []string{"0 b@2", "0 a@3", "2 a@4", "seen 4"}; !slices.Equal(got, want) {
		t.Errorf("all: %q, want %q", got, want)
	}
	if got := poll(t, one); got[len(got)-1] != "seen 4" || got[len(got)-2] != "2 a@4" {
		t.Errorf("one: %q", got)
	}
	if len(k.Indexed("n1")) != 0 || len(k.Indexed("n2")) != 1 {
		t.Errorf("the index has %v and %v", k.Indexed("n1"), k.Indexed("n2"))
	}
}

// A watcher without matching events never falls behind. One that misses an event gets an error.
func TestWatcherFallsBehind(t *testing.T) {
	k := podKind()
	k.history.limit = 10
	_, idle := k.StateAndWatch(Scope{Index: "n1"})
	_, slow := k.StateAndWatch(Scope{})
	for i := range 20 {
		put(t, k, kv.Revision(i+2), "a", "n2")
	}
	if got := poll(t, idle); len(got) != 1 {
		t.Errorf("the idle watcher sees %d events", len(got)-1)
	}
	var tooOld *TooOldError
	if _, _, _, err := slow.Poll(nil); !errors.As(err, &tooOld) {
		t.Errorf("the slow watcher gets %v", err)
	}
	if _, err := k.Watch(Scope{}, 5); !errors.As(err, &tooOld) {
		t.Errorf("a watch from long ago gets %v", err)
	}
}

// A state is immutable, and reports the range of revisions in which it was current.
func TestStateStays(t *testing.T) {
	k := podKind()
	put(t, k, 2, "a", "n")
	put(t, k, 3, "b", "n")
	k.store.raise(7) // something else happened in the store
	s := k.State()
	k.Keep(s)
	put(t, k, 8, "a", "")
	count := func(s State) (n int) {
		s.Range(k.Prefix, "", func(*Object) bool { n++; return true })
		return n
	}
	if s.Since != 3 || s.Revision != 7 || count(s) != 2 {
		t.Errorf("state since %d at %d with %d objects", s.Since, s.Revision, count(s))
	}
	if old, ok := k.retainedSnapshot(5); !ok || old.Revision != 5 || count(old) != 2 {
		t.Errorf("state at 5: %+v, %v", old, ok)
	}
	if now := k.State(); count(now) != 1 {
		t.Errorf("%d objects now", count(now))
	}
}

// An object that this server wrote is not decoded again when it arrives on the store's watch.
func TestWroteIsShared(t *testing.T) {
	k := podKind()
	mine := NewObject(k.Resource, k.Key("default", "a"), 2, nil, &corev1.Pod{})
	k.Wrote(mine)
	put(t, k, 2, "a", "n")
	if k.Get(mine.Key) != mine || len(k.written) != 0 {
		t.Errorf("the cache has another object, and %d are waited for", len(k.written))
	}
	late := NewObject(k.Resource, mine.Key, 2, nil, &corev1.Pod{})
	if k.Wrote(late) != mine || len(k.written) != 0 {
		t.Error("an object is waited for that has come already")
	}
}

// A watcher gets only the events of its scope, however many others have passed through the history.
func TestWatcherWakesAfterALongTime(t *testing.T) {
	k := podKind()
	k.history.limit = 10
	_, sleeper := k.StateAndWatch(Scope{Index: "n1"})
	_, loser := k.StateAndWatch(Scope{Index: "n3"})
	put(t, k, 2, "c", "n3")
	for i := range 20 {
		put(t, k, kv.Revision(i+3), "a", "n2")
	}
	put(t, k, 30, "b", "n1")
	put(t, k, 31, "d", "n3")
	if got, want := poll(t, sleeper), []string{"0 b@30", "seen 31"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	var tooOld *TooOldError
	if _, _, _, err := loser.Poll(nil); !errors.As(err, &tooOld) {
		t.Errorf("a watcher that has lost an event gets %v", err)
	}
	k.reset(newItems(), 40)
	if _, _, _, err := sleeper.Poll(nil); !errors.As(err, &tooOld) {
		t.Errorf("after a reset: %v", err)
	}
}

// A resumed watcher gets each event once, also if its scope had no watcher for some of the time.
func TestWatcherResumes(t *testing.T) {
	k := podKind()
	put(t, k, 2, "a", "n1")
	put(t, k, 3, "b", "n1")
	k.StateAndWatch(Scope{Index: "n1"})
	put(t, k, 4, "c", "n1")
	put(t, k, 5, "d", "n1")
	all := []string{"0 a@2", "0 b@3", "0 c@4", "0 d@5", "seen 5"}
	for after := range 5 {
		w, err := k.Watch(Scope{Index: "n1"}, kv.Revision(after+1))
		if err != nil {
			t.Fatal(err)
		}
		if got := poll(t, w); !slices.Equal(got, all[after:]) {
			t.Errorf("after %d: %q", after+1, got)
		}
	}
}

func TestResumedWatchOfANodeSkipsOtherNodes(t *testing.T) {
	k := podKind()
	put(t, k, 2, "a", "n1")
	put(t, k, 3, "b", "n2")
	put(t, k, 4, "a", "n2")
	put(t, k, 5, "b", "n1")
	put(t, k, 6, "a", "")
	put(t, k, 7, "b", "")
	w, err := k.Watch(Scope{Index: "n1"}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(poll(t, w)), "[0 a@2 1 a@4 1 b@5 2 b@7 seen 7]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReplacedValues(t *testing.T) {
	k := podKind()
	k.history.limit = 4
	a, b := k.Key("default", "a"), k.Key("default", "b")
	put(t, k, 2, "a", "n1")
	put(t, k, 3, "a", "n2")
	put(t, k, 4, "b", "n3")
	firstA, firstB := k.Get(a).Value, k.Get(b).Value
	put(t, k, 6, "a", "n4")
	put(t, k, 6, "b", "n5")
	lastA := k.Get(a).Value
	put(t, k, 7, "a", "")
	for name, tc := range map[string]struct {
		key      string
		revision kv.Revision
		want     []byte
	}{
		"dropped": {a, 3, nil}, "created": {b, 4, nil}, "no change": {a, 5, nil}, "updated": {a, 6, firstA},
		"same revision": {b, 6, firstB}, "deleted": {a, 7, lastA}, "other key": {b, 7, nil}, "not delivered yet": {b, 8, nil},
	} {
		if got := k.replaced([]byte(tc.key), tc.revision); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

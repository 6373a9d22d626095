// Package apiserver runs a stock kube-apiserver on a store of three members.
//
// The kube-apiserver is built from its published module, which go.mod pins. XEBEC_PROGRAM names the
// xebec to test.
package apiserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

const (
	objects   = 10_000
	clients   = 32
	counters  = 16
	rounds    = 30 // how often each counter is raised before, and at least after, the leader's death
	patience  = 2 * time.Minute
	namespace = "default"
)

func TestKubeAPIServer(t *testing.T) {
	store := startStore(t)
	api := startAPIServer(t, store.endpoints()).CoreV1().ConfigMaps(namespace)
	ctx := t.Context()

	before, err := api.List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	observed := observe(t, api, before)

	begin := time.Now()
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(clients)
	for i := range objects {
		group.Go(func() error {
			_, err := api.Create(groupCtx, object(i), metav1.CreateOptions{})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatalf("create: %v", err)
	}
	took := time.Since(begin)
	t.Logf("%d objects created in %v: %.0f/s", objects, took.Round(time.Millisecond), objects/took.Seconds())

	lists(t, api, objects+len(before.Items))
	conflicts(t, api)
	outage(t, api, store)
	lists(t, api, objects+counters+len(before.Items))

	// The watch has delivered exactly what the list contains.
	after, err := api.List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for i := range after.Items {
		want[after.Items[i].Name] = after.Items[i].ResourceVersion
	}
	observed.wait(t, want)
}

func object(i int) *corev1.ConfigMap {
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("object-%05d", i), Labels: map[string]string{"tenth": strconv.Itoa(i % 10)}},
		Data:       map[string]string{"number": strconv.Itoa(i), "filling": string(slices.Repeat([]byte("x"), 400))},
	}
}

// lists reads all objects in each way that clients do: at once, in pages, from the watch cache, and
// by label.
func lists(t *testing.T, api typedcorev1.ConfigMapInterface, want int) {
	t.Helper()
	for name, o := range map[string]metav1.ListOptions{
		"at once":    {},
		"in pages":   {Limit: 500},
		"from cache": {ResourceVersion: "0"},
	} {
		begin, got := time.Now(), map[string]bool{}
		for {
			page, err := api.List(t.Context(), o)
			if err != nil {
				t.Fatalf("list %s: %v", name, err)
			}
			for i := range page.Items {
				got[page.Items[i].Name] = true
			}
			if page.Continue == "" {
				break
			}
			o.Continue = page.Continue
		}
		// The cache may be behind for a moment; it must not be for long.
		if name == "from cache" && len(got) < want && time.Since(begin) < patience {
			eventually(t, "the cache has everything", func() bool {
				page, err := api.List(t.Context(), o)
				return err == nil && len(page.Items) == want
			})
			continue
		}
		if len(got) != want {
			t.Errorf("list %s: %d objects, want %d", name, len(got), want)
		}
		t.Logf("%d objects listed %s in %v", len(got), name, time.Since(begin).Round(time.Millisecond))
	}
	tenth, err := api.List(t.Context(), metav1.ListOptions{LabelSelector: "tenth=3"})
	if err != nil || len(tenth.Items) != objects/10 {
		t.Errorf("list by label: %d objects, %v", len(tenth.Items), err)
	}
}

// conflicts checks that of two updates of one state only the first counts.
func conflicts(t *testing.T, api typedcorev1.ConfigMapInterface) {
	t.Helper()
	o, err := api.Get(t.Context(), object(0).Name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	o.Data["number"] = "first"
	if _, err := api.Update(t.Context(), o, metav1.UpdateOptions{}); err != nil {
		t.Fatalf("update: %v", err)
	}
	o.Data["number"] = "second"
	if _, err := api.Update(t.Context(), o, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Errorf("an update of an old state: %v, want a conflict", err)
	}
}

// outage increments counters while the store's leader is killed. No acknowledged increment may be
// lost, and no other may appear.
func outage(t *testing.T, api typedcorev1.ConfigMapInterface, store *store) {
	t.Helper()
	var steps, failures atomic.Int64
	var killed atomic.Int64 // nanoseconds
	var pause atomic.Int64  // the longest time between the kill and a counter's next step
	var ready sync.WaitGroup
	ready.Add(counters)
	var group errgroup.Group
	for i := range counters {
		group.Go(func() error {
			begun := sync.OnceFunc(ready.Done)
			defer begun()
			name := fmt.Sprintf("counter-%d", i)
			o, err := api.Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"n": "0"}}, metav1.CreateOptions{})
			if err != nil {
				return err
			}
			acknowledged, after := 0, 0
			for n := 0; after < rounds; n++ {
				if n == rounds {
					begun()
				}
				o.Data["n"] = strconv.Itoa(acknowledged + 1)
				next, err := api.Update(t.Context(), o, metav1.UpdateOptions{})
				if err != nil {
					// The write may have taken effect, so the value is either the last acknowledged
					// one or this one.
					failures.Add(1)
					if next, err = reread(t.Context(), api, name); err != nil {
						return err
					}
					switch next.Data["n"] {
					case strconv.Itoa(acknowledged):
						o = next
						continue
					case strconv.Itoa(acknowledged + 1):
					default:
						return fmt.Errorf("%s is %s after %d acknowledged steps", name, next.Data["n"], acknowledged)
					}
				}
				o = next
				acknowledged++
				steps.Add(1)
				if at := killed.Load(); at > 0 {
					if after == 0 {
						took := time.Now().UnixNano() - at
						for old := pause.Load(); took > old && !pause.CompareAndSwap(old, took); old = pause.Load() {
						}
					}
					after++
				}
			}
			return nil
		})
	}
	ready.Wait()
	store.killLeader(t)
	killed.Store(time.Now().UnixNano())
	if err := group.Wait(); err != nil {
		t.Fatalf("around the death of the leader: %v", err)
	}
	t.Logf("%d steps, %d failed requests; every client went on %v after the death of the leader",
		steps.Load(), failures.Load(), time.Duration(pause.Load()).Round(time.Millisecond))
}

// reread waits until the API responds again.
func reread(ctx context.Context, api typedcorev1.ConfigMapInterface, name string) (*corev1.ConfigMap, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		o, err := api.Get(ctx, name, metav1.GetOptions{})
		if err == nil || ctx.Err() != nil {
			return o, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// observer is what a watch has told.
type observer struct {
	mu      sync.Mutex
	objects map[string]string // resource version by name
	err     error
}

// observe watches all objects from the revision of a list, and resumes if the stream ends.
func observe(t *testing.T, api typedcorev1.ConfigMapInterface, from *corev1.ConfigMapList) *observer {
	o := &observer{objects: map[string]string{}}
	for i := range from.Items {
		o.objects[from.Items[i].Name] = from.Items[i].ResourceVersion
	}
	go func() {
		last := from.ResourceVersion
		for t.Context().Err() == nil {
			w, err := api.Watch(t.Context(), metav1.ListOptions{ResourceVersion: last})
			if err != nil {
				time.Sleep(50 * time.Millisecond)
				continue
			}
			for e := range w.ResultChan() {
				if last, err = o.note(e, last); err != nil {
					o.mu.Lock()
					o.err = err
					o.mu.Unlock()
					w.Stop()
					return
				}
			}
		}
	}()
	return o
}

func (o *observer) note(e watch.Event, last string) (string, error) {
	m, ok := e.Object.(*corev1.ConfigMap)
	if !ok {
		return last, fmt.Errorf("the watch says %v %v", e.Type, e.Object)
	}
	before, err1 := strconv.ParseUint(last, 10, 64)
	now, err2 := strconv.ParseUint(m.ResourceVersion, 10, 64)
	o.mu.Lock()
	defer o.mu.Unlock()
	_, known := o.objects[m.Name]
	switch {
	case errors.Join(err1, err2) != nil || now <= before:
		return last, fmt.Errorf("the watch tells of revision %s after %s", m.ResourceVersion, last)
	case known != (e.Type == watch.Modified):
		return last, fmt.Errorf("the watch says %v about %s, which was known: %t", e.Type, m.Name, known)
	}
	o.objects[m.Name] = m.ResourceVersion
	return m.ResourceVersion, nil
}

// wait returns when the watch has told the state that is wanted.
func (o *observer) wait(t *testing.T, want map[string]string) {
	t.Helper()
	eventually(t, "the watch has told everything", func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.err != nil {
			t.Fatal(o.err)
		}
		if len(o.objects) != len(want) {
			return false
		}
		for name, version := range want {
			if o.objects[name] != version {
				return false
			}
		}
		return true
	})
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !is(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not in %v: %s", patience, what)
		}
	}
}

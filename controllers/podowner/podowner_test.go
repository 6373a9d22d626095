package podowner

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestExpectations(t *testing.T) {
	e, now := newExpectations(), time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	made, removed := change{pod: "a"}, change{pod: "b", removal: true}
	e.expect("set", made, now)
	e.expect("set", removed, now)
	if e.satisfied("set") {
		t.Error("satisfied while a creation and a deletion are not seen")
	}
	e.met("set", made)
	e.met("set", made) // the watch may report it twice
	if e.satisfied("set") {
		t.Error("satisfied while a deletion is not seen")
	}
	if !e.satisfied("other") {
		t.Error("owners share their expectations")
	}
	e.met("set", removed)
	if !e.satisfied("set") {
		t.Error("not satisfied after everything was seen")
	}
	e.expect("set", made, now)
	e.expect("set", removed, now.Add(time.Second))
	if got := e.addedBy("set", now); len(got) != 1 || got[0] != made {
		t.Errorf("the older expectations are %v, want only the creation", got)
	}
}

// A name must fit into a label, and its end must be random.
func TestFromTemplate(t *testing.T) {
	long := fmt.Sprintf("%060d", 0)
	set := &appsv1.ReplicaSet{ObjectMeta: metav1.ObjectMeta{Name: long, UID: "set"}}
	pods := &Pods{kind: appsv1.SchemeGroupVersion.WithKind("ReplicaSet")}
	a, b := pods.FromTemplate(set, &set.Spec.Template), pods.FromTemplate(set, &set.Spec.Template)
	if len(a.Name) != 63 || a.Name == b.Name || !metav1.IsControlledBy(a, set) {
		t.Errorf("pods %s and %s of %s", a.Name, b.Name, long)
	}
}

func TestOnlyWatchQueuesTheOwnersOfInitialPods(t *testing.T) {
	kind := appsv1.SchemeGroupVersion.WithKind("ReplicaSet")
	owner := metav1.NewControllerRef(&metav1.ObjectMeta{Name: "set", UID: "set"}, kind)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a", OwnerReferences: []metav1.OwnerReference{*owner}}}
	for _, initial := range []bool{true, false} {
		bubbletest.Run(t, func(t *testing.T) {
			client := fake.NewClientset(pod)
			cfg := reconcile.Config{Client: client, Informers: informers.NewSharedInformerFactory(client, 0), Logger: slog.New(slog.DiscardHandler), Lifetime: t.Context()}
			queued := make(chan cache.ObjectName, 1)
			loop := reconcile.NewLoop(cfg, "test", 1, func(_ context.Context, key cache.ObjectName) error { queued <- key; return nil })
			pods := New(cfg, kind)
			watch := pods.WatchChanges
			if initial {
				watch = pods.Watch
			}
			if err := watch(loop, nil); err != nil {
				t.Fatal(err)
			}
			cfg.Informers.Start(t.Context().Done())
			go func() { _ = loop.Run(t.Context()) }()
			time.Sleep(time.Second) // of the fake clock
			if got := len(queued) == 1; got != initial {
				t.Errorf("the owner was queued: %t, want %t", got, initial)
			}
		})
	}
}

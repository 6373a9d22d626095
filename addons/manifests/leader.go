package manifests

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// resync is how soon a change is noticed in a release, or in a Secret that a HelmChart refers to.
	resync = 30 * time.Second
	// parallelCharts bounds the children for charts with `bootstrap`, and those for the others. Two
	// more workers serve the sets and the charts that need no child.
	parallelCharts = 2
	workers        = 2*parallelCharts + 2
	// lastingFailures is the number of failures in a row after which `xebec status` shows one.
	lastingFailures = 4
)

// key is a HelmChart, or one of the two below.
type key = types.NamespacedName

var (
	everything = key{Name: "everything"}
	allSets    = key{Name: "sets"}
)

// leader is one term of the elected master.
type leader struct {
	*master
	// term identifies the component, for reports.
	term   context.Context
	loop   *reconcile.Loop[key]
	events record.EventRecorder
	slots  map[bool]chan struct{} // by Spec.Bootstrap
	// pass belongs to the worker that has the key allSets.
	pass pass

	mu       sync.Mutex // guards failures and lasting
	failures map[key]failure
	// lasting has the commands that describe what keeps failing.
	lasting map[key]string
}

// failure is the last of some attempts with the same input.
type failure struct {
	input   string
	err     error
	backoff wait.Backoff
	retry   time.Time
	// lasting means that it is no longer expected to pass by itself.
	lasting bool
}

// after returns the state after one more failed attempt.
func (f failure) after(input string, err error) failure {
	if f.input != input {
		f = failure{input: input, backoff: wait.Backoff{First: time.Second, Max: 2 * time.Minute}}
	}
	f.err, f.retry = err, time.Now().Add(f.backoff.Next())
	f.lasting = f.backoff.Failures() >= lastingFailures
	return f
}

func (m *master) lead(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	defer component.Report(ctx, nil)
	l := &leader{
		master: m, term: ctx, failures: map[key]failure{}, lasting: map[key]string{},
		slots:  map[bool]chan struct{}{false: make(chan struct{}, parallelCharts), true: make(chan struct{}, parallelCharts)},
		events: eventsink.Start(ctx, m.Typed).NewRecorder(scheme.Scheme, corev1.EventSource{Component: "xebec-manifests"}),
	}
	l.loop = reconcile.NewLoop(reconcile.Config{Logger: m.Logger, Lifetime: ctx}, "manifests", workers, l.sync)
	l.loop.StuckAfter(operationLimit(helmapi.MaxTimeout) + time.Hour)
	group.Go(func() error { return l.loop.Run(ctx) })
	group.Go(func() error {
		for ticks := time.Tick(resync); ; {
			l.loop.Add(everything)
			select {
			case <-m.changed:
			case <-ticks:
			case <-ctx.Done():
				return nil
			}
		}
	})
	return group.Wait()
}

func (l *leader) sync(ctx context.Context, k key) error {
	switch k {
	case allSets:
		return l.syncSets(ctx)
	case everything:
		l.loop.Add(allSets)
		l.mu.Lock()
		for k := range l.failures { // It may have been deleted.
			l.loop.Add(k)
		}
		l.mu.Unlock()
		charts, err := l.metadata.Resource(helmapi.Charts).List(ctx, metav1.ListOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		} else if err != nil {
			return err
		}
		for _, c := range charts.Items {
			l.loop.Add(key{Namespace: c.Namespace, Name: c.Name})
		}
		return nil
	}
	return l.syncChart(ctx, k)
}

// setFailure stores or, without an error, clears the failure of a key. `xebec status` names those that
// last. It leaves their causes to the objects, which fewer users may read.
func (l *leader) setFailure(k key, f failure, subject string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failures, k)
	delete(l.lasting, k)
	if f.err != nil {
		l.failures[k] = f
	}
	if f.lasting {
		l.lasting[k] = "`kubectl describe " + subject + "`"
	}
	var problem error
	if len(l.lasting) > 0 {
		problem = fmt.Errorf("manifests or charts cannot be applied: see %s", abridged(strings.Join(slices.Sorted(maps.Values(l.lasting)), ", ")))
	}
	component.Report(l.term, problem)
}

// failureOf returns the failure of a key, if it happened with this input.
func (l *leader) failureOf(k key, input string) failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failures[k]; f.input == input {
		return f
	}
	return failure{}
}

func abridged(message string) string {
	if len(message) > maxMessageBytes {
		return strings.ToValidUTF8(message[:maxMessageBytes], "") + "..."
	}
	return message
}

package manifests

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/manifests/internal/release"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	finalizer           = "xebec.io/uninstall"
	defaultBackOffLimit = 1000 // k3s's
)

// operationLimit bounds a child: its downloads, and a few hooks that each take the whole timeout.
func operationLimit(timeout time.Duration) time.Duration {
	return 10*time.Minute + 4*min(cmp.Or(max(timeout, 0), helmapi.DefaultTimeout), helmapi.MaxTimeout)
}

func (l *leader) syncChart(ctx context.Context, k key) error {
	c, err := l.observe(ctx, k)
	if err != nil {
		return err
	}
	subject := fmt.Sprintf("-n %s helmchart %s", k.Namespace, k.Name)
	failed := l.failureOf(k, c.input)
	if c.state != refused && (c.state != outdated || errors.As(failed.err, new(refusal))) {
		failed = failure{}
		l.setFailure(k, failed, "")
	}
	switch c.state {
	case absent:
		return nil
	case unmanaged, foreign:
		if c.refusal != nil { // Its status is the other controller's.
			l.events.Event(c.Unstructured, corev1.EventTypeWarning, "NotManaged", c.refusal.Error())
		}
		return l.setMetadata(ctx, c, nil, func(f string) bool { return f == finalizer })
	case removed:
		defer l.chartDone()
		return l.setMetadata(ctx, c, nil, func(f string) bool { return f == finalizer || helmapi.IsK3sFinalizer(f) })
	case refused: // A missing Secret may be about to be created.
		if !time.Now().Before(failed.retry) {
			failed = failed.after(c.input, c.refusal)
			l.setFailure(k, failed, subject)
		}
		l.loop.AddAfter(k, time.Until(failed.retry))
		return l.setState(ctx, c, "Refused", c.refusal.Error())
	}
	if !c.request.Uninstall {
		claim := map[string]string{helmapi.ManagedBy: helmapi.Xebec, releaseAnnotation: c.location()}
		if err := l.setMetadata(ctx, c, claim, helmapi.IsK3sFinalizer, finalizer); err != nil {
			return err
		}
	}
	if c.state == deployed {
		return l.setState(ctx, c, "Deployed", fmt.Sprintf("revision %s of the release %s/%s is deployed", c.last["version"], c.request.Namespace, k.Name))
	}
	return l.operate(ctx, k, c, failed, subject)
}

// operate makes one attempt, if it is due and there is room for a child.
func (l *leader) operate(ctx context.Context, k key, c *chart, failed failure, subject string) error {
	if failed.backoff.Failures() > *cmp.Or(c.request.Spec.BackOffLimit, new(defaultBackOffLimit)) {
		failed.lasting = true
		l.setFailure(k, failed, subject)
		return l.setState(ctx, c, "Failed", "backOffLimit is reached: "+failed.err.Error())
	} else if time.Now().Before(failed.retry) {
		l.loop.AddAfter(k, time.Until(failed.retry))
		return l.setState(ctx, c, "Failed", failed.err.Error())
	}
	select {
	case l.slots[c.request.Spec.Bootstrap] <- struct{}{}:
		defer func() { <-l.slots[c.request.Spec.Bootstrap] }()
	default:
		if l.loop.AddAfter(k, time.Second); failed.err != nil {
			return nil
		}
		return l.setState(ctx, c, "Queued", "it waits for the HelmCharts that are in progress")
	}
	if failed.err == nil {
		if err := l.setState(ctx, c, "Progressing", c.activity()); err != nil {
			return err
		}
	}
	l.Logger.Info("manifests: running Helm", "helmchart", k.String(), "action", c.activity())
	err := l.runHelm(ctx, k, c.request)
	if ctx.Err() != nil || errors.Is(err, errSuperseded) {
		l.loop.Add(k)
		return nil
	}
	if err == nil { // Helm does not fail if it cannot record its success.
		if after, readErr := l.observe(ctx, k); readErr == nil && after.state == outdated && after.input == c.input {
			err = errors.New("the operation has ended without being recorded in the release")
		}
	}
	if err != nil {
		l.Logger.Warn("manifests: Helm failed", "helmchart", k.String(), "err", abridged(err.Error()))
		l.setFailure(k, failed.after(c.input, err), subject)
	} else {
		l.chartDone()
	}
	l.loop.Add(k)
	return nil
}

var errSuperseded = errors.New("the HelmChart has changed")

// runHelm carries a request out in a child. It interrupts that when the chart or its values change, or
// when the HelmChart is deleted, since a user who corrects a hanging hook should not wait for it.
func (l *leader) runHelm(ctx context.Context, k key, r release.Request) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	watcher.Go(func() {
		for wait.For(ctx, l.ScanEvery) {
			now, err := l.observe(ctx, k)
			if err == nil && (now.state == outdated || now.state == removed) && now.request.Digest() != r.Digest() {
				interrupt(errSuperseded)
			}
		}
	})
	_, err := l.inChild(ctx, request{Release: &r}, operationLimit(r.Spec.Timeout.Duration))
	return err
}

func (l *leader) chartDone() {
	l.pass.chartDone.Store(true)
	l.loop.Add(allSets)
}

// setMetadata sets annotations, and drops and adds finalizers. It fails if the object has changed.
func (l *leader) setMetadata(ctx context.Context, c *chart, annotations map[string]string, drop func(string) bool, add ...string) error {
	finalizers := slices.DeleteFunc(c.GetFinalizers(), drop)
	for _, f := range add {
		if !slices.Contains(finalizers, f) {
			finalizers = append(finalizers, f)
		}
	}
	all := map[string]string{}
	maps.Copy(all, c.GetAnnotations())
	maps.Copy(all, annotations)
	if slices.Equal(finalizers, c.GetFinalizers()) && maps.Equal(all, c.GetAnnotations()) {
		return nil
	}
	err := l.patch(ctx, c, map[string]any{"metadata": map[string]any{"resourceVersion": c.GetResourceVersion(), "annotations": all, "finalizers": finalizers}})
	if apierrors.IsNotFound(err) && len(add) == 0 {
		return nil
	}
	return err
}

// setState writes the conditions Ready and Failed, with the fields that k3s's CRD allows.
func (l *leader) setState(ctx context.Context, c *chart, reason, message string) error {
	failed, message := reason == "Failed" || reason == "Refused", abridged(message)
	status := map[bool]string{true: "True", false: "False"}
	conditions := []any{
		map[string]any{"type": "Ready", "status": status[reason == "Deployed"], "reason": reason, "message": message},
		map[string]any{"type": "Failed", "status": status[failed]},
	}
	if old, _, _ := unstructured.NestedSlice(c.Object, "status", "conditions"); equality.Semantic.DeepEqual(old, conditions) {
		return nil
	}
	l.loop.Add(allSets)
	l.events.Event(c.Unstructured, map[bool]string{true: corev1.EventTypeWarning, false: corev1.EventTypeNormal}[failed], reason, message)
	fields := map[string]any{"conditions": conditions}
	if reason == "Deployed" {
		fields["jobName"] = nil // The hand-over from k3s is complete.
	}
	change := map[string]any{"status": fields}
	err := l.patch(ctx, c, change, "status")
	if apierrors.IsNotFound(err) { // The CRD of an old k3s has no subresource.
		err = l.patch(ctx, c, change)
	}
	return err
}

func (l *leader) patch(ctx context.Context, c *chart, change map[string]any, subresources ...string) error {
	text, _ := json.Marshal(change) // only strings
	_, err := l.Dynamic.Resource(helmapi.Charts).Namespace(c.GetNamespace()).Patch(ctx, c.GetName(), types.MergePatchType, text, metav1.PatchOptions{}, subresources...)
	return err
}

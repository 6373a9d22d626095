package onmasters

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestWorkFollowsTheSwitch(t *testing.T) {
	api := apitest.Start(t).Rest
	objects, err := manifest.Parse([]byte(`
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: default, name: hub, annotations: {xebec.io/masters-can-run: "true"}}
spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}`))
	if err != nil {
		t.Fatal(err)
	}
	off, on, deployments := objects[0], objects[0].DeepCopy(), manifest.Client(dynamic.NewForConfigOrDie(api), objects[0])
	if !Move(on) || !Moved(on) || Moved(off) {
		t.Fatalf("Move made %v", on)
	}
	var running atomic.Bool
	failures, ended := make(chan error), make(chan error, 1)
	go func() {
		ended <- Workload{Resource: "deployments", Namespace: "default", Name: "hub"}.Run(t.Context(), api, func(ctx context.Context) error {
			running.Store(true)
			defer running.Store(false)
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-failures:
				return err
			}
		})
	}()
	for step, o := range []*unstructured.Unstructured{on, off, on, nil, on} {
		if o == nil {
			err = deployments.Delete(t.Context(), "hub", metav1.DeleteOptions{})
		} else {
			_, err = deployments.Apply(t.Context(), "hub", o, metav1.ApplyOptions{FieldManager: "test"})
		}
		if err != nil {
			t.Fatal(err)
		}
		waittest.UntilTrue(t, fmt.Sprint("step ", step), func() bool { return running.Load() == (o == on) })
	}
	if failures <- errors.ErrUnsupported; <-ended != errors.ErrUnsupported {
		t.Error("the work's error is lost")
	}
}

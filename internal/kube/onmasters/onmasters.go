// Package onmasters is the switch that moves an add-on's privileged work from its pods into the
// masters' processes.
//
// The switch is a variable in the pod template of the add-on's workload. So the masters take the work
// over with the update that takes it from the pods, give it back with a rollback, and stop when the
// add-on is removed. It is not a flag, because an update keeps arguments that a user has changed.
package onmasters

import (
	"context"
	"os"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	variable = "XEBEC_ON_MASTERS"
	// movable marks a Deployment of a manifest whose whole work masters can do.
	movable = "xebec.io/masters-can-run"
)

// InThisPod reports whether the masters do this pod's privileged work.
func InThisPod() bool { return os.Getenv(variable) == "true" }

// InContainer is InThisPod for another pod's container.
func InContainer(c corev1.Container) bool {
	return slices.Contains(c.Env, corev1.EnvVar{Name: variable, Value: "true"})
}

// In reports whether the masters do a workload's privileged work.
func In(workload *unstructured.Unstructured) bool {
	return slices.ContainsFunc(containers(workload), func(c any) bool {
		env, _ := c.(map[string]any)["env"].([]any)
		return slices.ContainsFunc(env, func(e any) bool {
			return e.(map[string]any)["name"] == variable && e.(map[string]any)["value"] == "true"
		})
	})
}

// Move changes an object of a manifest so that it has no pods, if masters can do its whole work. It
// reports whether they can. A pod of the changed template has no permissions, and must idle.
func Move(o *unstructured.Unstructured) bool {
	if o.GetAnnotations()[movable] != "true" {
		return false
	}
	container := containers(o)[0].(map[string]any)
	delete(container, "startupProbe")
	env, _ := container["env"].([]any)
	container["env"] = append(env, map[string]any{"name": variable, "value": "true"})
	o.Object["spec"].(map[string]any)["replicas"] = int64(0)
	_ = unstructured.SetNestedField(o.Object, "default", "spec", "template", "spec", "serviceAccountName") // These are maps.
	return true
}

// Moved reports whether a workload has the template that Move gives it.
func Moved(o *unstructured.Unstructured) bool { return o.GetAnnotations()[movable] == "true" && In(o) }

func containers(workload *unstructured.Unstructured) []any {
	value, _, _ := unstructured.NestedFieldNoCopy(workload.Object, "spec", "template", "spec", "containers")
	list, _ := value.([]any)
	return list
}

// Workload names a Deployment or DaemonSet.
type Workload struct {
	Resource, Namespace, Name string
	// Unused, if set, reports whether there is no work yet.
	Unused func(*unstructured.Unstructured) bool
}

// IsOn reports whether the workload can be read, and its switch is on.
func (w Workload) IsOn(ctx context.Context, api *rest.Config) bool {
	client, err := dynamic.NewForConfig(api)
	if err != nil {
		return false
	}
	o, err := client.Resource(appsv1.SchemeGroupVersion.WithResource(w.Resource)).Namespace(w.Namespace).Get(ctx, w.Name, metav1.GetOptions{ResourceVersion: "0"})
	return err == nil && In(o)
}

// Run calls work whenever the workload's switch is on, until ctx ends or work fails. A workload that
// is created anew starts work anew.
func (w Workload) Run(ctx context.Context, api *rest.Config, work func(context.Context) error) error {
	client, err := dynamic.NewForConfig(api)
	if err != nil {
		return err
	}
	byName := func(o *metav1.ListOptions) { o.FieldSelector = "metadata.name=" + w.Name }
	watched := dynamicinformer.NewFilteredDynamicInformer(client, appsv1.SchemeGroupVersion.WithResource(w.Resource), w.Namespace, 0, nil, byName).Informer()
	group, ctx := component.WithContext(ctx)
	terms, end := make(chan context.Context), func() {}
	on := func(o *unstructured.Unstructured) bool {
		return o != nil && o.GetDeletionTimestamp() == nil && In(o) && (w.Unused == nil || !w.Unused(o))
	}
	if _, err := informer.Watch(ctx, watched, func(old, new *unstructured.Unstructured) {
		if !on(new) {
			end()
		} else if !on(old) {
			var term context.Context
			term, end = context.WithCancel(ctx)
			select {
			case terms <- term:
			case <-ctx.Done():
			}
		}
	}); err != nil {
		return err
	}
	group.Go(func() error {
		watched.RunWithContext(ctx)
		return nil
	})
	group.Go(func() error {
		for {
			select {
			case term := <-terms:
				if err := work(term); err != nil && term.Err() == nil {
					return err
				}
			case <-ctx.Done():
				return nil
			}
		}
	})
	return group.Wait()
}

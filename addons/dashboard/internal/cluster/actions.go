package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	cmdutil "k8s.io/kubectl/pkg/cmd/util"
	"k8s.io/kubectl/pkg/drain"
	"k8s.io/kubectl/pkg/polymorphichelpers"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// DrainTimeout is how long a drain waits for pods to go.
const DrainTimeout = 2 * time.Minute

// Action is something that a user does to an object.
type Action struct {
	Ref
	UID      string `json:"uid"`  // of the object that the user saw
	Verb     string `json:"verb"` // one of the cases in Act
	Replicas int32  `json:"replicas"`
	Revision int64  `json:"revision"` // to roll back to
	// Force lets a drain evict pods that have no controller or that have data in emptyDir volumes.
	Force bool `json:"force"`
}

var rolloutKinds = []string{"deployments.apps", "statefulsets.apps", "daemonsets.apps"}

// Act carries out an action as kubectl does.
func (c *Client) Act(ctx context.Context, a Action) error {
	o, err := c.getSame(ctx, a.Ref, a.UID)
	if err != nil {
		return err
	}
	rollsOut, isNode, isCronJob := slices.Contains(rolloutKinds, a.Kind), a.Kind == "nodes", a.Kind == "cronjobs.batch"
	switch {
	case a.Verb == "delete":
		return o.resource.Delete(ctx, a.Name, metav1.DeleteOptions{
			Preconditions: metav1.NewUIDPreconditions(a.UID), PropagationPolicy: new(metav1.DeletePropagationBackground),
		})
	case a.Verb == "scale" && o.kind.Scalable:
		return o.patchSpec(ctx, map[string]any{"replicas": a.Replicas}, "scale")
	case a.Verb == "restart" && rollsOut:
		if paused, _, _ := unstructured.NestedBool(o.Object, "spec", "paused"); paused {
			return badRequest("%s is paused: set spec.paused to false first", a.Name)
		}
		annotations := map[string]any{"kubectl.kubernetes.io/restartedAt": time.Now().Format(time.RFC3339)}
		return o.patchSpec(ctx, map[string]any{"template": map[string]any{"metadata": map[string]any{"annotations": annotations}}})
	case a.Verb == "rollback" && rollsOut:
		rollbacker, err := polymorphichelpers.RollbackerFor(o.GroupVersionKind().GroupKind(), c.typed)
		if err == nil {
			_, err = rollbacker.Rollback(o.Unstructured, nil, a.Revision, cmdutil.DryRunNone)
		}
		return refused(err)
	case (a.Verb == "suspend" || a.Verb == "resume") && isCronJob:
		return o.patchSpec(ctx, map[string]any{"suspend": a.Verb == "suspend"})
	case a.Verb == "run" && isCronJob:
		_, err := c.typed.BatchV1().Jobs(a.Namespace).Create(ctx, jobOf(o), metav1.CreateOptions{FieldManager: fieldManager})
		return err
	case a.Verb == "backup" && a.Kind == "persistentvolumeclaims":
		return volumeapi.NewClients(c.typed).Backups.Create(ctx, &volumeapi.Backup{
			ObjectMeta: metav1.ObjectMeta{Namespace: a.Namespace, GenerateName: a.Name + "-"}, Spec: volumeapi.BackupSpec{Claim: a.Name},
		})
	case (a.Verb == "cordon" || a.Verb == "uncordon") && isNode:
		return o.patchSpec(ctx, map[string]any{"unschedulable": a.Verb == "cordon"})
	case a.Verb == "drain" && isNode:
		if err := o.patchSpec(ctx, map[string]any{"unschedulable": true}); err != nil {
			return err
		}
		err := drain.RunNodeDrain(&drain.Helper{
			Ctx: ctx, Client: c.typed, Timeout: DrainTimeout, GracePeriodSeconds: -1, EvictErrorRetryDelay: 5 * time.Second,
			IgnoreAllDaemonSets: true, Force: a.Force, DeleteEmptyDirData: a.Force, Out: io.Discard, ErrOut: io.Discard,
		}, a.Name)
		if err != nil {
			return conflict(fmt.Sprintf("%s is cordoned, but not empty: %v", a.Name, err))
		}
		return nil
	}
	return badRequest("%q cannot be done to a %s", a.Verb, o.kind.Kind)
}

// jobOf returns the Job that `kubectl create job --from` makes of a CronJob.
func jobOf(cronJob object) *batchv1.Job {
	var template batchv1.JobTemplateSpec
	decode(cronJob.Object, &template, "spec", "jobTemplate")
	owner := metav1.NewControllerRef(cronJob, cronJob.GroupVersionKind())
	owner.BlockOwnerDeletion = nil // It may need a permission for the CronJob's finalizers.
	job := &batchv1.Job{Spec: template.Spec, ObjectMeta: metav1.ObjectMeta{
		GenerateName: cronJob.GetName() + "-manual-", Labels: template.Labels, Annotations: template.Annotations, OwnerReferences: []metav1.OwnerReference{*owner},
	}}
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, "cronjob.kubernetes.io/instantiate", "manual")
	return job
}

// refused gives a status to the plain errors by which kubectl's libraries reject a request.
func refused(err error) error {
	if err == nil {
		return nil
	}
	return conflict(err.Error())
}

func (o object) patchSpec(ctx context.Context, spec map[string]any, subresource ...string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": o.GetUID()}, "spec": spec})
	if err == nil {
		_, err = o.resource.Patch(ctx, o.GetName(), types.MergePatchType, patch, metav1.PatchOptions{FieldManager: fieldManager}, subresource...)
	}
	return err
}

// Revision is a version of a workload's pod template.
type Revision struct {
	Number  int64     `json:"number"`
	Created time.Time `json:"created"`
	Images  []string  `json:"images"`
}

// Revisions returns the history of a Deployment, StatefulSet or DaemonSet, the current one first.
func (c *Client) Revisions(ctx context.Context, ref Ref) ([]Revision, error) {
	o, err := c.get(ctx, ref)
	if err != nil {
		return nil, err
	}
	history := "controllerrevisions"
	if ref.Kind == "deployments.apps" {
		history = "replicasets"
	}
	list, err := c.dynamic.Resource(appsv1.SchemeGroupVersion.WithResource(history)).Namespace(ref.Namespace).List(ctx, metav1.ListOptions{LabelSelector: o.selector()})
	if err != nil {
		return nil, err
	}
	revisions := []Revision{}
	for _, item := range list.Items {
		if !metav1.IsControlledBy(&item, o) {
			continue
		}
		r := Revision{Created: item.GetCreationTimestamp().Time, Images: []string{}}
		workload := item.Object
		if data, ok := item.Object["data"].(map[string]any); ok {
			workload = data
			r.Number, _ = item.Object["revision"].(int64)
		} else {
			r.Number, _ = strconv.ParseInt(item.GetAnnotations()["deployment.kubernetes.io/revision"], 10, 64)
		}
		for _, container := range templateOf(workload).Spec.Containers {
			r.Images = append(r.Images, container.Image)
		}
		revisions = append(revisions, r)
	}
	slices.SortFunc(revisions, func(a, b Revision) int { return cmp.Compare(b.Number, a.Number) })
	return revisions, nil
}

// templateOf returns a pod as a template, or the pod template of a workload, or an empty one.
func templateOf(object map[string]any) (template corev1.PodTemplateSpec) {
	if object["kind"] == "Pod" {
		decode(object, &template)
	} else if !decode(object, &template, "spec", "template") {
		decode(object, &template, "spec", "jobTemplate", "spec", "template")
	}
	return template
}

// decode converts a field of an object, and reports whether it exists and has that type.
func decode(object map[string]any, into any, field ...string) bool {
	found, _, _ := unstructured.NestedFieldNoCopy(object, field...)
	value, ok := found.(map[string]any)
	return ok && runtime.DefaultUnstructuredConverter.FromUnstructured(value, into) == nil
}

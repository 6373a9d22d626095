package cluster

import (
	"context"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubectl/pkg/cmd/util"
	"k8s.io/kubectl/pkg/polymorphichelpers"
	"k8s.io/utils/ptr"
)

var deploymentKind = appsv1.SchemeGroupVersion.WithKind("Deployment").GroupKind()

func newDeployment(name, image string, replicas int32) *appsv1.Deployment {
	labels := map[string]string{"app": name}
	return &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: image}}},
			},
		},
	}
}

// rolledOut waits until a deployment is rolled out.
func (c *cluster) rolledOut(name string) *appsv1.Deployment {
	c.t.Helper()
	return rolledOut(c, deploymentKind, name, c.AppsV1().Deployments("default").Get)
}

// rolledOut waits as `kubectl rollout status` does, with its code.
func rolledOut[T runtime.Object](c *cluster, kind schema.GroupKind, name string, get func(context.Context, string, metav1.GetOptions) (T, error)) T {
	c.t.Helper()
	viewer, err := polymorphichelpers.StatusViewerFor(kind)
	if err != nil {
		c.t.Fatal(err)
	}
	var workload T
	c.await("rollout of "+name, func() (bool, any) {
		workload, err = get(c.ctx, name, metav1.GetOptions{})
		if err != nil {
			return false, err
		}
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(workload)
		if err != nil {
			return false, err
		}
		message, done, err := viewer.Status(&unstructured.Unstructured{Object: content}, 0)
		if err != nil {
			return false, err
		}
		return done, message
	})
	return workload
}

// pods returns the pods of an app that are not being deleted.
func (c *cluster) pods(app string) []corev1.Pod {
	c.t.Helper()
	list, err := c.CoreV1().Pods("default").List(c.ctx, metav1.ListOptions{LabelSelector: "app=" + app})
	if err != nil {
		c.t.Fatal(err)
	}
	var active []corev1.Pod
	for _, p := range list.Items {
		if p.DeletionTimestamp == nil {
			active = append(active, p)
		}
	}
	return active
}

// images counts an app's pods by image and by node.
func (c *cluster) images(app string) (byImage, byNode map[string]int) {
	byImage, byNode = map[string]int{}, map[string]int{}
	for _, p := range c.pods(app) {
		byImage[p.Spec.Containers[0].Image]++
		byNode[p.Spec.NodeName]++
	}
	return byImage, byNode
}

// A deployment's life as kubectl users know it: create, scale, set image, undo, delete.
func TestDeployment(t *testing.T) {
	c := start(t)
	c.node("one", "2500m")
	c.node("two", "2500m")
	api := c.AppsV1().Deployments("default")
	four := newDeployment("web", "web:1", 4)
	four.Spec.Template.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")} // two fit on a node
	if _, err := api.Create(c.ctx, four, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.rolledOut("web")
	if images, nodes := c.images("web"); images["web:1"] != 4 || nodes["one"] != 2 || nodes["two"] != 2 {
		t.Errorf("after creation the pods have images %v and are on nodes %v, want 4 of web:1, 2 on each", images, nodes)
	}

	scale, err := api.GetScale(c.ctx, "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	scale.Spec.Replicas = 2
	if _, err := api.UpdateScale(c.ctx, "web", scale, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.await("two pods are left", func() (bool, any) { // a rollout is over when enough pods are new; it does not wait for fewer
		pods := c.pods("web")
		return len(pods) == 2, len(pods)
	})

	patch := `{"spec":{"template":{"spec":{"containers":[{"name":"app","image":"web:2"}]}}}}`
	if _, err := api.Patch(c.ctx, "web", types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	d := c.rolledOut("web")
	if images, _ := c.images("web"); images["web:2"] != 2 || len(images) != 1 {
		t.Errorf("after the change of the image the pods have %v, want 2 of web:2", images)
	}

	viewer, err := polymorphichelpers.HistoryViewerFor(deploymentKind, c)
	if err != nil {
		t.Fatal(err)
	}
	if history, err := viewer.ViewHistory("default", "web", 0); err != nil || !strings.Contains(history, "1 ") || !strings.Contains(history, "2 ") {
		t.Errorf("kubectl rollout history says %q, %v; want revisions 1 and 2", history, err)
	}
	rollbacker, err := polymorphichelpers.RollbackerFor(deploymentKind, c)
	if err != nil {
		t.Fatal(err)
	}
	if answer, err := rollbacker.Rollback(d, nil, 0, util.DryRunNone); err != nil || answer != "rolled back" {
		t.Fatalf("kubectl rollout undo: %q, %v", answer, err)
	}
	d = c.rolledOut("web")
	if images, _ := c.images("web"); images["web:1"] != 2 || len(images) != 1 {
		t.Errorf("after the undo the pods have %v, want 2 of web:1", images)
	}
	if revision := d.Annotations["deployment.kubernetes.io/revision"]; revision != "3" {
		t.Errorf("after the undo the revision is %q, want 3", revision)
	}

	if err := api.Delete(c.ctx, "web", metav1.DeleteOptions{PropagationPolicy: ptr.To(metav1.DeletePropagationBackground)}); err != nil {
		t.Fatal(err)
	}
	c.await("everything that the deployment owned goes with it", func() (bool, any) {
		sets, err := c.AppsV1().ReplicaSets("default").List(c.ctx, metav1.ListOptions{})
		if err != nil {
			return false, err
		}
		return len(c.pods("web")) == 0 && len(sets.Items) == 0, len(sets.Items)
	})
}

// Foreground deletion ends when the last dependent is gone; orphaning leaves them, and an equal
// deployment adopts them.
func TestDeletionPolicies(t *testing.T) {
	c := start(t)
	c.node("one", "4")
	api := c.AppsV1().Deployments("default")
	create := func() {
		t.Helper()
		if _, err := api.Create(c.ctx, newDeployment("web", "web:1", 2), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		c.rolledOut("web")
	}
	remove := func(policy metav1.DeletionPropagation) {
		t.Helper()
		if err := api.Delete(c.ctx, "web", metav1.DeleteOptions{PropagationPolicy: &policy}); err != nil {
			t.Fatal(err)
		}
		c.await(string(policy)+" deletion", func() (bool, any) {
			_, err := api.Get(c.ctx, "web", metav1.GetOptions{})
			return apierrors.IsNotFound(err), err
		})
	}
	create()
	before := c.pods("web")
	remove(metav1.DeletePropagationOrphan)
	create()
	after := c.pods("web")
	if len(before) != 2 || len(after) != 2 || before[0].UID != after[0].UID || before[1].UID != after[1].UID {
		t.Errorf("the pods were not left and adopted: before %d, after %d, or others", len(before), len(after))
	}
	remove(metav1.DeletePropagationForeground)
	// The ReplicaSet controller may replace a pod before it sees the set's deletion. That pod is
	// garbage-collected later.
	c.await("no pod is left", func() (bool, any) {
		pods := c.pods("web")
		return len(pods) == 0, len(pods)
	})
}

func TestRevisionAnnotationIsNotANewGeneration(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(deploymentsPath, workload("web", "replicas: 0,", ""))
		if d := c.rolledOut("web"); d.Generation != 1 || d.Annotations["deployment.kubernetes.io/revision"] != "1" {
			t.Errorf("generation %d with the annotations %v", d.Generation, d.Annotations)
		}
	})
}

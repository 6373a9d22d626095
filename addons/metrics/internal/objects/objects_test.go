package objects

import (
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"

	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"
	"github.com/xebec-io/xebec/addons/metrics/internal/rules"
)

func TestSeries(t *testing.T) {
	f := informers.NewSharedInformerFactory(nil, 0)
	write := Watch(f)
	Check(t, f.Core().V1().Pods().Informer().GetStore().Add(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "1", Labels: map[string]string{"app": "shop", "x.y": "1", "xY": "2", strings.Repeat("a", 540): "long"}, OwnerReferences: []metav1.OwnerReference{{Kind: "K", Name: "a\"} 1\nb\\\xff"}}},
		Spec: corev1.PodSpec{NodeName: "n", Containers: []corev1.Container{{
			Name: "c", Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("250m"), "example.com/gpu": resource.MustParse("1")}},
		}}},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{{
			Name: "c", RestartCount: 3, State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
		}}, InitContainerStatuses: []corev1.ContainerStatus{{
			Name: "i", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
		}}},
	}))
	Check(t, f.Core().V1().Nodes().Informer().GetStore().Add(&corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "n"}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}},
	}))
	apps, batch, one := f.Apps().V1(), f.Batch().V1(), new(int32(1))
	Check(t, errors.Join(
		apps.Deployments().Informer().GetStore().Add(&appsv1.Deployment{Spec: appsv1.DeploymentSpec{Replicas: one}, Status: appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{{}}}}),
		apps.StatefulSets().Informer().GetStore().Add(&appsv1.StatefulSet{Spec: appsv1.StatefulSetSpec{Replicas: one}}),
		apps.DaemonSets().Informer().GetStore().Add(&appsv1.DaemonSet{}),
		batch.Jobs().Informer().GetStore().Add(&batchv1.Job{Status: batchv1.JobStatus{StartTime: new(metav1.Now()), Conditions: []batchv1.JobCondition{{Type: batchv1.JobFailed}}}}),
		batch.CronJobs().Informer().GetStore().Add(&batchv1.CronJob{Status: batchv1.CronJobStatus{LastSuccessfulTime: new(metav1.Now())}}),
	))
	var text strings.Builder
	Check(t, write(&text))

	got, names := map[string]float64{}, map[string]bool{}
	p := textparse.NewPromParser([]byte(text.String()), labels.NewSymbolTable(), false)
	for _, err := p.Next(); err != io.EOF; _, err = p.Next() {
		Check(t, err)
		var l labels.Labels
		p.Labels(&l)
		_, _, got[l.String()] = p.Series()
		names[l.Get(model.MetricNameLabel)] = true
	}
	for series, want := range map[string]float64{
		`{__name__="kube_pod_status_phase", namespace="shop", phase="Running", pod="web", uid="1"}`:                                                                    1,
		`{__name__="kube_pod_container_status_restarts_total", container="c", namespace="shop", pod="web", uid="1"}`:                                                   3,
		`{__name__="kube_pod_container_resource_requests", container="c", namespace="shop", node="n", pod="web", resource="cpu", uid="1", unit="core"}`:                0.25,
		`{__name__="kube_pod_container_resource_requests", container="c", namespace="shop", node="n", pod="web", resource="example_com_gpu", uid="1", unit="integer"}`: 1,
		`{__name__="kube_pod_owner", namespace="shop", owner_is_controller="false", owner_kind="K", owner_name="a\"} 1\nb\\", pod="web", uid="1"}`:                     1,
		`{__name__="kube_pod_labels", label_app="shop", label_x_y="1", namespace="shop", pod="web", uid="1"}`:                                                          1,
		`{__name__="kube_node_status_condition", condition="Ready", node="n", status="true"}`:                                                                          0,
	} {
		if v, ok := got[series]; !ok || v != want {
			t.Errorf("want %s %g in:\n%s", series, want, text.String())
		}
	}
	for _, name := range regexp.MustCompile(`kube_\w+`).FindAllString(rules.Defaults, -1) {
		if !names[name] {
			t.Errorf("a default alert uses %s, which does not exist", name)
		}
	}
}

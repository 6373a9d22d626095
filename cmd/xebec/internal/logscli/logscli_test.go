package logscli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

func TestControlCharactersStayText(t *testing.T) {
	line := logsapi.Line{Time: time.Unix(0, 0).UTC(), Node: "n", Namespace: "ns", Pod: "p", Container: "c", Text: "é\t\x1b[2J\r\x7f\u009b\u202e\xff"}
	const escaped = "é\t" + `\x1b[2J\x0d\x7f\u009b\u202e\xff`
	for output, want := range map[string]string{
		"text": "1970-01-01T00:00:00.000Z ns/p/c " + escaped,
		"raw":  escaped,
		"json": `{"time":"1970-01-01T00:00:00Z","node":"n","namespace":"ns","pod":"p","container":"c","text":"é\t\u001b[2J\r\u007f\u009b\u202e\ufffd","raw":"w6kJG1sySg1/wpvigK7/"}`,
	} {
		if got := string(format(nil, line, logsapi.Query{}, output)); got != want+"\n" {
			t.Errorf("%s: got %q, want %q", output, got, want)
		}
	}
	line.Text = `{"type":"Warning","reason":"R","kind":"Pod","name":"\u001b","message":"a\nb","count":2}`
	if got := string(format(nil, line, logsapi.Query{Source: logsapi.Events, Namespace: "ns"}, "text")); !strings.HasSuffix(got, ` Pod/\x1b Warning R: a\x0ab (x2)`+"\n") {
		t.Errorf("event: got %q", got)
	}
}

func TestObjects(t *testing.T) {
	api := apitest.Start(t)
	cluster, web := &access.Cluster{REST: api.Rest, Client: api.Interface}, metav1.ObjectMeta{Name: "web"}
	_, err1 := api.CoreV1().Services("default").Create(t.Context(), &corev1.Service{ObjectMeta: web, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, ClusterIP: "None",
	}}, metav1.CreateOptions{})
	custom, err0 := api.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: web}, metav1.CreateOptions{})
	ownedBy := func(o metav1.Object) metav1.ObjectMeta {
		return metav1.ObjectMeta{Name: "web", OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Owner", Name: "web", UID: o.GetUID()}}}
	}
	job, err2 := api.BatchV1().Jobs("default").Create(t.Context(), &batchv1.Job{ObjectMeta: ownedBy(custom), Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{
		Spec: corev1.PodSpec{RestartPolicy: "Never", Containers: []corev1.Container{{Name: "c", Image: "i"}}},
	}}}, metav1.CreateOptions{})
	pod := job.Spec.Template.Spec
	_, err3 := api.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{ObjectMeta: ownedBy(job), Spec: pod}, metav1.CreateOptions{})
	cron := &batchv1.CronJob{ObjectMeta: web, Spec: batchv1.CronJobSpec{Schedule: "@daily"}}
	cron.Spec.JobTemplate.Spec.Template.Spec = pod
	_, err4 := api.BatchV1().CronJobs("default").Create(t.Context(), cron, metav1.CreateOptions{})
	if err := errors.Join(err0, err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	for object, want := range map[string]string{
		"gone": "Pod:gone", "po/gone": "Pod:gone", "svc/web": "Selector:app=web,a=b ", "job/web": "Selector:batch.kubernetes.io/controller-uid=",
		"cj/web": "CronJob:web ", "cm/web": "AnyPod:[web]",
		"deploy/gone": "select its pods with -l", "sa/default": "has no selector", "nothing/x": `kind "nothing"`,
	} {
		q, err := narrow(t.Context(), cluster, logsapi.Query{Namespace: "default", Selector: "a=b"}, object)
		if got := fmt.Sprintf("%+v %v", q, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", object, got, want)
		}
	}
	var out strings.Builder
	if err := Run(t.Context(), cluster, Options{Output: "text"}, &out, &out); !strings.Contains(fmt.Sprint(err), "not installed") {
		t.Errorf("without the add-on: %v", err)
	}
}

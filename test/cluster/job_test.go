package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// end marks a running pod of a job as terminated, as its kubelet would.
func (c *cluster) end(job string, phase corev1.PodPhase) {
	c.t.Helper()
	c.await("a pod of "+job+" that runs", func() (bool, any) {
		pods, err := c.CoreV1().Pods("default").List(c.ctx, metav1.ListOptions{LabelSelector: batchv1.JobNameLabel + "=" + job})
		if err != nil {
			return false, err
		}
		for _, p := range pods.Items {
			if p.Status.Phase == corev1.PodRunning && p.DeletionTimestamp == nil {
				patch := `{"status":{"phase":"` + string(phase) + `","conditions":[{"type":"Ready","status":"True"}]}}`
				_, err := c.CoreV1().Pods("default").Patch(c.ctx, p.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status")
				return err == nil, err
			}
		}
		return false, len(pods.Items)
	})
}

func (c *cluster) jobIs(name string, kind batchv1.JobConditionType) (job *batchv1.Job) {
	c.t.Helper()
	c.await(name+" is "+string(kind), func() (bool, any) {
		var err error
		if job, err = c.BatchV1().Jobs("default").Get(c.ctx, name, metav1.GetOptions{}); err != nil {
			return false, err
		}
		for _, condition := range job.Status.Conditions {
			if condition.Type == kind && condition.Status == corev1.ConditionTrue {
				return true, nil
			}
		}
		return false, job.Status
	})
	return job
}

// One job succeeds twice and is cleaned up, another fails.
func TestJob(t *testing.T) {
	c := start(t)
	c.node("one", "4")
	jobs := c.BatchV1().Jobs("default")
	job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "sum"}, Spec: batchv1.JobSpec{
		Completions: ptr.To[int32](2), Parallelism: ptr.To[int32](2), BackoffLimit: ptr.To[int32](0),
		Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{{Name: "c", Image: "sum"}}}},
	}}
	if _, err := jobs.Create(c.ctx, job, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.end("sum", corev1.PodSucceeded)
	c.end("sum", corev1.PodSucceeded)
	if s := c.jobIs("sum", batchv1.JobComplete).Status; s.Succeeded != 2 || s.Failed != 0 || s.CompletionTime == nil {
		t.Errorf("the complete job has %+v", s)
	}
	if _, err := jobs.Patch(c.ctx, "sum", types.MergePatchType, []byte(`{"spec":{"ttlSecondsAfterFinished":0}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	c.await("the job and its pods are gone", func() (bool, any) {
		_, err := jobs.Get(c.ctx, "sum", metav1.GetOptions{})
		pods, listErr := c.CoreV1().Pods("default").List(c.ctx, metav1.ListOptions{})
		return apierrors.IsNotFound(err) && listErr == nil && len(pods.Items) == 0, err
	})

	job.Name = "fail"
	if _, err := jobs.Create(c.ctx, job, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.end("fail", corev1.PodFailed)
	if s := c.jobIs("fail", batchv1.JobFailed).Status; s.Succeeded != 0 || s.Failed != 2 || s.Active != 0 { // the other pod is ended with it
		t.Errorf("the failed job has %+v", s)
	}
	// Once their job is deleted, the pods are removed despite their finalizers.
	if err := jobs.Delete(c.ctx, "fail", metav1.DeleteOptions{PropagationPolicy: ptr.To(metav1.DeletePropagationBackground)}); err != nil {
		t.Fatal(err)
	}
	c.await("the pods are gone", func() (bool, any) {
		pods, err := c.CoreV1().Pods("default").List(c.ctx, metav1.ListOptions{})
		return err == nil && len(pods.Items) == 0, err
	})
}

// The pods of an indexed job get their indexes, and its policy ends the job before all have run.
func TestIndexedJob(t *testing.T) {
	c := start(t)
	c.node("one", "4")
	c.create("/apis/batch/v1/namespaces/default/jobs", `
metadata: {name: parts}
spec:
  completionMode: Indexed
  completions: 5
  backoffLimitPerIndex: 0
  successPolicy: {rules: [{succeededCount: 2}]}
  template:
    metadata: {labels: {app: parts}}
    spec: {restartPolicy: Never, containers: [{name: c, image: part}]}`)
	for _, phase := range []corev1.PodPhase{corev1.PodSucceeded, corev1.PodFailed, corev1.PodSucceeded} {
		c.end("parts", phase)
	}
	if s := c.jobIs("parts", batchv1.JobComplete).Status; s.CompletedIndexes != "0,2" || *s.FailedIndexes != "1" || s.Failed != 1 {
		t.Errorf("the complete job has %+v", s)
	}
	var hosts []string
	for _, p := range c.pods("parts") {
		if env := p.Spec.Containers[0].Env; len(env) != 1 || env[0].Name != "JOB_COMPLETION_INDEX" {
			t.Errorf("%s has the environment %v", p.Name, env)
		}
		hosts = append(hosts, p.Spec.Hostname)
	}
	if !slices.Equal(hosts, []string{"parts-0", "parts-1", "parts-2"}) {
		t.Errorf("the hosts were %v", hosts)
	}
}

// job returns the manifest of a Job. meta is its name, perhaps followed by further metadata.
func job(meta, spec, podSpec string) string {
	return fmt.Sprintf(`
metadata: {name: %s}
spec: {%s template: {metadata: {labels: {app: job}}, spec: {%s restartPolicy: Never, containers: [{name: c, image: i}]}}}`,
		meta, spec, podSpec)
}

func TestPodsThatNoJobCountsLoseTheirFinalizer(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const relabel = `{"metadata":{"labels":null}}`
		for name, abandon := range map[string]func(name, pod string){
			"orphaned":   func(name, _ string) { c.deleteWith(jobsPath+"/"+name, metav1.DeletePropagationOrphan) },
			"relabelled": func(_, pod string) { c.patch(pod, relabel) },
			"recreated": func(name, _ string) {
				c.master.stop()
				c.deleteWith(jobsPath+"/"+name, metav1.DeletePropagationBackground)
				c.create(jobsPath, job(name, "", ""))
				c.master.start()
			},
			"relabelled-and-deleted": func(_, pod string) {
				c.master.stop()
				c.patch(pod, relabel)
				c.delete(pod)
				c.master.start()
			},
		} {
			c.create(jobsPath, job(name, "", ""))
			time.Sleep(time.Second)
			pod := podsPath + "/" + c.names(podsPath + "?labelSelector=job-name=" + name)[0]
			abandon(name, pod)
			time.Sleep(5 * time.Second)
			if finalizers := c.field(pod, "metadata.finalizers"); finalizers != "" {
				t.Errorf("%s: the pod still has the finalizers %s", name, finalizers)
			}
		}
	})
}

// A Job that is missing from a stale cache is not gone.
func TestFinalizerStaysWhileTheJobExists(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.master.stall("jobs")
		c.create(jobsPath, job("foreign", "managedBy: example.com/queue,", ""))
		c.create(podsPath, barePod("p, finalizers: [batch.kubernetes.io/job-tracking], "+c.ownedBy(jobsPath+"/foreign"), "one", ""))
		time.Sleep(5 * time.Second)
		c.expect(podsPath+"/p", "metadata.finalizers", "[batch.kubernetes.io/job-tracking]")
	})
}

func TestRaisedTTLIsHonoured(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.create(jobsPath, job("done", "ttlSecondsAfterFinished: 10,", ""))
		c.end("done", corev1.PodSucceeded)
		time.Sleep(time.Second)
		resume := c.master.stall("jobs")
		c.patch(jobsPath+"/done", `{"spec":{"ttlSecondsAfterFinished":60}}`)
		time.Sleep(30 * time.Second)
		if c.uid(jobsPath+"/done") == "" {
			t.Error("the job was deleted by its old TTL")
		}
		resume()
		c.holds(jobsPath)
	})
}

func TestTTLAppliesToJobsOfOtherControllers(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(jobsPath, job("foreign", "managedBy: example.com/queue, ttlSecondsAfterFinished: 10,", ""))
		c.patch(jobsPath+"/foreign/status", `{"status":{"startTime":"2000-01-01T00:00:01Z","conditions":[
			{"type":"FailureTarget","status":"True"},{"type":"Failed","status":"True","lastTransitionTime":"2000-01-01T00:00:01Z"}]}}`)
		time.Sleep(5 * time.Second)
		c.holds(jobsPath, "foreign")
		c.holds(jobsPath)
	})
}

func TestBackoffOutlivesFailedPods(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("one", "4")
		c.create(jobsPath, job("retry", "", ""))
		time.Sleep(time.Second)
		for _, backoff := range []time.Duration{10 * time.Second, 20 * time.Second} {
			c.delete(podsPath + "/" + c.pods("job")[0].Name) // a deleted pod counts as failed
			time.Sleep(backoff - 2*time.Second)
			if n := len(c.pods("job")); n != 0 {
				t.Fatalf("%d pods before the back-off of %v ended", n, backoff)
			}
			time.Sleep(3 * time.Second)
			if n := len(c.pods("job")); n != 1 {
				t.Fatalf("%d pods after the back-off of %v", n, backoff)
			}
		}
	})
}

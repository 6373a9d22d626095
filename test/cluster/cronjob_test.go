package cluster

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A cron job whose time has just come makes one job, and remembers when that succeeded.
func TestCronJob(t *testing.T) {
	c := start(t)
	c.node("one", "4")
	crons := c.BatchV1().CronJobs("default")
	cron := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Name: "tick"}, Spec: batchv1.CronJobSpec{
		Schedule: "0 0 1 1 *",
		JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{
			Spec: corev1.PodSpec{RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{{Name: "c", Image: "tick"}}},
		}}},
	}}
	cron, err := crons.Create(c.ctx, cron, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	// Pretend that it last ran two years ago, so that a run is already due and the test need not
	// wait.
	c.await("the last time is written", func() (bool, any) {
		cron.Status.LastScheduleTime = &metav1.Time{Time: time.Now().AddDate(-2, 0, 0)}
		if _, err = crons.UpdateStatus(c.ctx, cron, metav1.UpdateOptions{}); err != nil {
			cron, _ = crons.Get(c.ctx, "tick", metav1.GetOptions{})
		}
		return err == nil, err
	})
	var name string
	c.await("a job", func() (bool, any) {
		list, err := c.BatchV1().Jobs("default").List(c.ctx, metav1.ListOptions{})
		if err != nil || len(list.Items) != 1 {
			return false, err
		}
		name = list.Items[0].Name
		return true, nil
	})
	c.end(name, corev1.PodSucceeded)
	c.jobIs(name, batchv1.JobComplete)
	c.await("the success is noted", func() (bool, any) {
		cron, err := crons.Get(c.ctx, "tick", metav1.GetOptions{})
		return err == nil && cron.Status.LastSuccessfulTime != nil && len(cron.Status.Active) == 0, cron
	})
}

func cronJob(name, schedule, spec string) string {
	return fmt.Sprintf(`
metadata: {name: %s}
spec: {schedule: %q, %s jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}`,
		name, schedule, spec)
}

// The fake clock starts at midnight on 1 January 2000. This is the Job of the following minute.
const firstTick = jobsPath + "/tick-15778081"

func TestReplaceKeepsTheJobItJustStarted(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(cronJobsPath, cronJob("tick", "* * * * *", "concurrencyPolicy: Replace,"))
		c.master.injectOnce(http.MethodPut, "/tick/status", fault{delay: 5 * time.Second, reject: http.StatusGatewayTimeout})
		time.Sleep(61 * time.Second)
		started := c.uid(firstTick)
		time.Sleep(30 * time.Second)
		if now := c.uid(firstTick); started == "" || now != started {
			t.Errorf("job %q was replaced by %q", started, now)
		}
		c.expect(cronJobsPath+"/tick", "status.lastScheduleTime", "2000-01-01T00:01:00Z")
	})
}

func TestScheduledTimeRunsOnceWithStaleCache(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(cronJobsPath, cronJob("tick", "* * * * *", ""))
		time.Sleep(time.Second)
		c.master.stall("cronjobs")
		time.Sleep(time.Minute)
		c.deleteWith(firstTick, metav1.DeletePropagationBackground)
		time.Sleep(10 * time.Second)
		c.expect(firstTick, "metadata.name", "")
	})
}

// `kubectl create job --from=cronjob/tick` makes the CronJob the controller of a manual run.
func TestManualJobIsNotSubjectToConcurrencyPolicy(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		for name, policy := range map[string]string{"a": "Forbid", "b": "Replace"} {
			c.create(cronJobsPath, cronJob(name, "1 * * * *", "concurrencyPolicy: "+policy+","))
			c.create(jobsPath, job(name+"-manual, "+c.ownedBy(cronJobsPath+"/"+name), "", ""))
		}
		time.Sleep(time.Minute)
		c.holds(jobsPath, "a-15778081", "a-manual", "b-15778081", "b-manual")
	})
}

func TestImpossibleScheduleGetsAnEvent(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(cronJobsPath, cronJob("never", "0 0 31 2 *", ""))
		time.Sleep(time.Second)
		if !c.hasEvent("InvalidSchedule") {
			t.Error("no InvalidSchedule event")
		}
	})
}

package cronjob

import (
	"fmt"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/schedule"
)

var now = time.Date(2026, 1, 1, 12, 5, 30, 0, time.UTC)

// aJob parses letter[/Complete|/Failed]. The letter is the Job's UID and gives its scheduled time:
// a is 11:00, b is 11:01.
func aJob(text string) *batchv1.Job {
	letter, condition, ended := strings.Cut(text, "/")
	j := newJob(&batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Name: "c"}}, now.Truncate(time.Hour).Add(time.Duration(letter[0]-'a')*time.Minute-time.Hour))
	j.UID = types.UID(letter)
	if ended {
		j.Status.Conditions = []batchv1.JobCondition{{Type: batchv1.JobConditionType(condition), Status: corev1.ConditionTrue}}
	}
	return j
}

func TestDecide(t *testing.T) {
	last := func(minute int) func(*batchv1.CronJob) {
		return func(c *batchv1.CronJob) {
			c.Status.LastScheduleTime = ptr.To(metav1.NewTime(now.Truncate(time.Hour).Add(time.Duration(minute) * time.Minute)))
		}
	}
	policy := func(p batchv1.ConcurrencyPolicy) func(*batchv1.CronJob) {
		return func(c *batchv1.CronJob) { c.Spec.ConcurrencyPolicy = p }
	}
	for _, test := range []struct {
		name   string
		change func(*batchv1.CronJob)
		jobs   string
		want   string
	}{
		{"its time has come", nil, "", "start c-29454485, remove [], active 0, again 4m30s"},
		{"it has run", last(5), "", "start nothing, remove [], active 0, again 4m30s"},
		{"only the last of the missed times counts", last(-600), "", "start c-29454485, remove [], active 0, again 4m30s"},
		{"too late", func(c *batchv1.CronJob) { c.Spec.StartingDeadlineSeconds = ptr.To[int64](20) }, "", "start nothing, remove [], active 0, again 4m30s, missed"},
		{"a deadline of centuries", func(c *batchv1.CronJob) { c.Spec.StartingDeadlineSeconds = ptr.To[int64](9999999999) }, "", "start c-29454485, remove [], active 0, again 4m30s"},
		{"suspended", func(c *batchv1.CronJob) { c.Spec.Suspend = ptr.To(true) }, "", "start nothing, remove [], active 0, again 0s"},
		{"beside another", policy(batchv1.AllowConcurrent), "a", "start c-29454485, remove [], active 1, again 4m30s"},
		{"not beside another", policy(batchv1.ForbidConcurrent), "a b/Complete", "start nothing, remove [], active 1, again 4m30s"},
		{"instead of another", policy(batchv1.ReplaceConcurrent), "a", "start c-29454485, remove [a], active 0, again 4m30s"},
		{"old ones go", last(5), "a/Complete b/Failed c/Complete d/Complete e/Failed f/Complete g", "start nothing, remove [a b], active 1, again 4m30s"},
	} {
		cron := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Name: "c", CreationTimestamp: metav1.NewTime(now.Add(-24 * time.Hour))}}
		if test.change != nil {
			test.change(cron)
		}
		var jobs []*batchv1.Job
		for _, text := range strings.Fields(test.jobs) {
			jobs = append(jobs, aJob(text))
		}
		times, err := schedule.Parse("*/5 * * * *", nil)
		if err != nil {
			t.Fatal(err)
		}
		p := decide(observed{cron: cron, jobs: jobs, times: times, now: now})
		start, removed := "nothing", []string{}
		if p.start != nil {
			start = p.start.Name
		}
		for _, j := range append(p.prune, p.replace...) {
			removed = append(removed, string(j.UID))
		}
		got := fmt.Sprintf("start %s, remove %v, active %d, again %v", start, removed, len(p.status.Active), p.again)
		if p.missed != "" {
			got += ", missed"
		}
		if got != test.want {
			t.Errorf("%s:\n got %s\nwant %s", test.name, got, test.want)
		}
	}
}

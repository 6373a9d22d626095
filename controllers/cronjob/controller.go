package cronjob

import (
	"context"
	"errors"
	"fmt"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	batchlisters "k8s.io/client-go/listers/batch/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/schedule"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const workers = 2

// Controller starts the Jobs of all CronJobs.
type Controller struct {
	reconcile.Config
	loop  *reconcile.Loop[cache.ObjectName]
	crons batchlisters.CronJobLister
	jobs  informer.ByOwner[*batchv1.Job]
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	batch := cfg.Informers.Batch().V1()
	c := &Controller{Config: cfg, crons: batch.CronJobs().Lister(), jobs: informer.IndexOwners[*batchv1.Job](batch.Jobs().Informer())}
	c.loop = reconcile.NewLoop(cfg, "cronjob", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, batch.CronJobs().Informer(), func(old, new *batchv1.CronJob) {
			if new != nil {
				c.loop.Add(cache.MetaObjectToName(new))
			}
		}),
		reconcile.Watch(c.loop, batch.Jobs().Informer(), func(old, new *batchv1.Job) {
			if new == nil {
				new = old
			}
			if ref := metav1.GetControllerOfNoCopy(new); ref != nil && ref.Kind == kind.Kind {
				c.loop.Add(cache.NewObjectName(new.Namespace, ref.Name))
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	cron, err := c.crons.CronJobs(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil || federationapi.IsTemplate(cron) {
		return err
	}
	times, err := schedule.Parse(cron.Spec.Schedule, cron.Spec.TimeZone)
	if err != nil { // a retry would not help
		c.Recorder.Eventf(cron, corev1.EventTypeWarning, "UnparseableSchedule", "unparseable schedule %q: %v", cron.Spec.Schedule, err)
		return nil
	}
	if times.Next(time.Now()).IsZero() {
		c.Recorder.Eventf(cron, corev1.EventTypeWarning, "InvalidSchedule", "schedule %q matches no date in the next five years", cron.Spec.Schedule)
	}
	jobs, err := c.owned(ctx, cron)
	if err != nil {
		return err
	}
	p := decide(observed{cron: cron, jobs: jobs, times: times, now: time.Now()})
	if p.missed != "" {
		c.Recorder.Event(cron, corev1.EventTypeWarning, "MissSchedule", p.missed)
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	if p.start != nil {
		job, err := c.start(ctx, cron, p)
		if err != nil {
			return err
		}
		p.status.Active = append(p.status.Active, reference(job))
		p.status.LastScheduleTime = &p.start.CreationTimestamp
	}
	if err := c.report(ctx, cron, p.status); err != nil {
		return err
	}
	// Until the status is written, a finished Job may be the only record that its time has run.
	return c.delete(ctx, p.prune)
}

func (c *Controller) delete(ctx context.Context, jobs []*batchv1.Job) error {
	for _, job := range jobs {
		err := c.Client.BatchV1().Jobs(job.Namespace).Delete(ctx, job.Name, metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{UID: &job.UID}, PropagationPolicy: ptr.To(metav1.DeletePropagationBackground),
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete job %s: %w", job.Name, err)
		}
	}
	return nil
}

// owned returns the Jobs that cron controls, including active ones that the cache does not show yet.
func (c *Controller) owned(ctx context.Context, cron *batchv1.CronJob) ([]*batchv1.Job, error) {
	owned := c.jobs.Owned(cron.Namespace, cron.UID)
	known := map[string]bool{}
	for _, job := range owned {
		known[job.Name] = true
	}
	for _, ref := range cron.Status.Active {
		if known[ref.Name] {
			continue
		}
		job, err := c.Client.BatchV1().Jobs(cron.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("get job %s: %w", ref.Name, err)
		}
		if metav1.IsControlledBy(job, cron) {
			owned = append(owned, job)
		}
	}
	return owned, nil
}

// start creates the Job that is due, or finds that an earlier attempt did.
func (c *Controller) start(ctx context.Context, cron *batchv1.CronJob, p plan) (*batchv1.Job, error) {
	// With a stale CronJob, this time may have run already, or the schedule may be suspended.
	live, err := c.Client.BatchV1().CronJobs(cron.Namespace).Get(ctx, cron.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && live.ResourceVersion != cron.ResourceVersion {
		return nil, reconcile.ErrStale
	}
	if err != nil {
		return nil, fmt.Errorf("get cron job: %w", err)
	}
	if err := c.delete(ctx, p.replace); err != nil {
		return nil, err
	}
	api, job := c.Client.BatchV1().Jobs(cron.Namespace), p.start
	created, err := api.Create(ctx, job, metav1.CreateOptions{})
	switch {
	case err == nil:
		c.Recorder.Eventf(cron, corev1.EventTypeNormal, "SuccessfulCreate", "Created job %v", created.Name)
		return created, nil
	case !apierrors.IsAlreadyExists(err):
		if !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			c.Recorder.Eventf(cron, corev1.EventTypeWarning, "FailedCreate", "Error creating job: %v", err)
		}
		return nil, fmt.Errorf("create job %s: %w", job.Name, err)
	}
	existing, err := api.Get(ctx, job.Name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("get job %s: %w", job.Name, err)
	}
	if !metav1.IsControlledBy(existing, cron) {
		return nil, fmt.Errorf("job %s exists and belongs to another owner", job.Name)
	}
	return existing, nil
}

// report writes the status when it changed.
func (c *Controller) report(ctx context.Context, cron *batchv1.CronJob, status batchv1.CronJobStatus) error {
	return reconcile.Report(ctx, cron, status, func(o *batchv1.CronJob) *batchv1.CronJobStatus { return &o.Status }, c.Client.BatchV1().CronJobs(cron.Namespace).UpdateStatus)
}

package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	batchlisters "k8s.io/client-go/listers/batch/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
)

const (
	workers = 5
	// parallel bounds the finalizers that one reconciliation removes at a time.
	parallel = 32
)

var kind = batchv1.SchemeGroupVersion.WithKind("Job")

// Controller runs Jobs, and deletes finished ones after their TTL.
type Controller struct {
	reconcile.Config
	loop     *reconcile.Loop[cache.ObjectName]
	orphans  *reconcile.Loop[cache.ObjectName] // of pods
	jobs     batchlisters.JobLister
	allPods  corelisters.PodLister
	pods     *podowner.Pods
	failures *failureLog
}

// failureLog remembers the failed pods of each Job.
type failureLog struct {
	mu    sync.Mutex
	byJob map[cache.ObjectName]jobFailures
}

// jobFailures is the failureRecord of the Job with this UID.
type jobFailures struct {
	uid types.UID
	failureRecord
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	jobs := cfg.Informers.Batch().V1().Jobs()
	c := &Controller{Config: cfg, jobs: jobs.Lister(), allPods: cfg.Informers.Core().V1().Pods().Lister(), pods: podowner.New(cfg, kind)}
	c.failures = &failureLog{byJob: map[cache.ObjectName]jobFailures{}}
	c.loop = reconcile.NewLoop(cfg, "job", workers, c.reconcile)
	c.orphans = reconcile.NewLoop(cfg, "job_orphan_pod", workers, c.reconcileOrphan)
	return c, errors.Join(
		c.watchOrphans(jobs.Informer(), cfg.Informers.Core().V1().Pods().Informer()),
		podowner.WatchOwners[batchv1.Job](c.pods, c.loop, jobs.Informer()),
		c.pods.WatchChanges(c.loop, c.adopters),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	var loops errgroup.Group
	loops.Go(func() error { return c.loop.Run(ctx) })
	loops.Go(func() error { return c.orphans.Run(ctx) })
	return loops.Wait()
}

func (c *Controller) adopters(p *corev1.Pod) []cache.ObjectName {
	jobs, err := c.jobs.GetPodJobs(p)
	if err != nil {
		return nil // it matches none
	}
	names := make([]cache.ObjectName, len(jobs))
	for i := range jobs {
		names[i] = cache.MetaObjectToName(&jobs[i])
	}
	return names
}

func (c *Controller) reconcile(ctx context.Context, key cache.ObjectName) error {
	job, err := c.jobs.Jobs(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		c.failures.mu.Lock()
		defer c.failures.mu.Unlock()
		delete(c.failures.byJob, key)
		return nil
	}
	if err != nil {
		return err
	}
	if !managed(job) {
		return c.expire(ctx, job)
	}
	settled := c.pods.Satisfied(ctx, job)
	pods, err := c.pods.Claim(ctx, job, job.Spec.Selector, func(ctx context.Context) (metav1.Object, error) {
		return c.Client.BatchV1().Jobs(job.Namespace).Get(ctx, job.Name, metav1.GetOptions{})
	})
	if err != nil {
		return err
	}
	p := decide(observed{job: job, pods: pods, failures: c.recordFailures(job, pods), settled: settled, now: time.Now()})
	// The status comes first: a pod must not go before it is recorded there.
	if err := c.report(ctx, job, p.status); err != nil {
		return err
	}
	if err := c.release(ctx, p.release); err != nil {
		return err
	}
	if err := c.pods.Delete(ctx, job, p.remove); err != nil {
		return err
	}
	if err := c.pods.Create(ctx, job, len(p.create), func(i int) *corev1.Pod { return c.newPod(job, p.create[i]) }); err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return c.expire(ctx, job)
}

func (c *Controller) recordFailures(job *batchv1.Job, pods []*corev1.Pod) failureRecord {
	key := cache.MetaObjectToName(job)
	c.failures.mu.Lock()
	defer c.failures.mu.Unlock()
	if c.failures.byJob[key].uid != job.UID {
		delete(c.failures.byJob, key)
	}
	c.failures.byJob[key] = jobFailures{job.UID, c.failures.byJob[key].with(&job.Spec, pods)}
	return c.failures.byJob[key].failureRecord
}

// expire deletes a Job that finished ttlSecondsAfterFinished ago, whichever controller manages it.
func (c *Controller) expire(ctx context.Context, job *batchv1.Job) error {
	end, ttl := finishedAt(&job.Status), job.Spec.TTLSecondsAfterFinished
	if end == nil || end.IsZero() || ttl == nil || job.DeletionTimestamp != nil {
		return nil
	}
	if left := time.Until(end.Add(time.Duration(*ttl) * time.Second)); left > 0 {
		c.loop.AddAfter(cache.MetaObjectToName(job), left)
		return nil
	}
	err := c.Client.BatchV1().Jobs(job.Namespace).Delete(ctx, job.Name, metav1.DeleteOptions{
		// The resourceVersion protects a Job whose TTL was just raised.
		Preconditions:     &metav1.Preconditions{UID: &job.UID, ResourceVersion: &job.ResourceVersion},
		PropagationPolicy: new(metav1.DeletePropagationForeground),
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete the finished job: %w", err)
	}
	return nil
}

func (c *Controller) newPod(job *batchv1.Job, a attempt) *corev1.Pod {
	p := c.pods.FromTemplate(job, &job.Spec.Template)
	p.Finalizers = append(p.Finalizers, batchv1.JobTrackingFinalizer)
	if isIndexed(&job.Spec) {
		assign(p, job, a)
	}
	return p
}

// managed reports whether job is this controller's and not that of one named in managedBy,
// or of the members of a federation.
func managed(job *batchv1.Job) bool {
	return ptr.Deref(job.Spec.ManagedBy, batchv1.JobControllerName) == batchv1.JobControllerName && !federationapi.IsTemplate(job)
}

// release removes the tracking finalizer from pods. It fails with a conflict for a stale one.
func (c *Controller) release(ctx context.Context, pods []*corev1.Pod) error {
	var requests component.Group
	requests.SetLimit(parallel)
	for _, p := range pods {
		requests.Go(func() error {
			kept := slices.DeleteFunc(slices.Clone(p.Finalizers), func(f string) bool { return f == batchv1.JobTrackingFinalizer })
			patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": p.UID, "resourceVersion": p.ResourceVersion, "finalizers": kept}})
			if err != nil {
				return err
			}
			_, err = c.Client.CoreV1().Pods(p.Namespace).Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{})
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("release pod %s: %w", p.Name, err)
			}
			return nil
		})
	}
	return requests.Wait()
}

// report writes the status when it changed, and records an event when the Job finishes.
func (c *Controller) report(ctx context.Context, job *batchv1.Job, status batchv1.JobStatus) error {
	err := reconcile.Report(ctx, job, status, func(o *batchv1.Job) *batchv1.JobStatus { return &o.Status }, c.Client.BatchV1().Jobs(job.Namespace).UpdateStatus)
	if err != nil || finishedAt(&job.Status) != nil || finishedAt(&status) == nil {
		return err
	}
	if failure := condition(&status, batchv1.JobFailed); failure != nil {
		c.Recorder.Event(job, corev1.EventTypeWarning, failure.Reason, failure.Message)
	} else {
		c.Recorder.Event(job, corev1.EventTypeNormal, "Completed", "Job completed")
	}
	return nil
}

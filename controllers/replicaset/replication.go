package replicaset

import (
	"context"
	"errors"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/controllers/podowner"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
)

// Replication manages the pods of ReplicationControllers, the predecessor of ReplicaSets, with the
// same plan as Controller.
type Replication struct {
	reconcile.Config
	loop        *reconcile.Loop[cache.ObjectName]
	controllers corelisters.ReplicationControllerLister
	pods        *podowner.Pods
}

// NewReplication registers the controller with the informers.
func NewReplication(cfg reconcile.Config) (*Replication, error) {
	controllers := cfg.Informers.Core().V1().ReplicationControllers()
	c := &Replication{Config: cfg, controllers: controllers.Lister(), pods: podowner.New(cfg, corev1.SchemeGroupVersion.WithKind("ReplicationController"))}
	c.loop = reconcile.NewLoop(cfg, "replication", workers, c.reconcile)
	return c, errors.Join(
		podowner.WatchOwners[corev1.ReplicationController](c.pods, c.loop, controllers.Informer()),
		c.pods.WatchChanges(c.loop, func(p *corev1.Pod) []cache.ObjectName { return podowner.Names(c.controllers.GetPodControllers(p)) }),
	)
}

// Run works until ctx ends.
func (c *Replication) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// asSet converts a ReplicationController for the plan.
func asSet(r *corev1.ReplicationController) *appsv1.ReplicaSet {
	set := &appsv1.ReplicaSet{
		ObjectMeta: r.ObjectMeta,
		Spec:       appsv1.ReplicaSetSpec{Replicas: r.Spec.Replicas, MinReadySeconds: r.Spec.MinReadySeconds, Selector: &metav1.LabelSelector{MatchLabels: r.Spec.Selector}},
		Status: appsv1.ReplicaSetStatus{
			Replicas: r.Status.Replicas, FullyLabeledReplicas: r.Status.FullyLabeledReplicas, ReadyReplicas: r.Status.ReadyReplicas, AvailableReplicas: r.Status.AvailableReplicas,
			ObservedGeneration: r.Status.ObservedGeneration,
		},
	}
	if r.Spec.Template != nil {
		set.Spec.Template = *r.Spec.Template
	}
	for _, condition := range r.Status.Conditions {
		set.Status.Conditions = append(set.Status.Conditions, appsv1.ReplicaSetCondition{
			Type: appsv1.ReplicaSetConditionType(condition.Type), Status: condition.Status, LastTransitionTime: condition.LastTransitionTime, Reason: condition.Reason, Message: condition.Message,
		})
	}
	return set
}

func statusOf(s appsv1.ReplicaSetStatus) corev1.ReplicationControllerStatus {
	status := corev1.ReplicationControllerStatus{
		Replicas: s.Replicas, FullyLabeledReplicas: s.FullyLabeledReplicas, ReadyReplicas: s.ReadyReplicas, AvailableReplicas: s.AvailableReplicas, ObservedGeneration: s.ObservedGeneration,
	}
	for _, condition := range s.Conditions {
		status.Conditions = append(status.Conditions, corev1.ReplicationControllerCondition{
			Type: corev1.ReplicationControllerConditionType(condition.Type), Status: condition.Status, LastTransitionTime: condition.LastTransitionTime, Reason: condition.Reason, Message: condition.Message,
		})
	}
	return status
}

func (c *Replication) reconcile(ctx context.Context, key cache.ObjectName) error {
	r, err := c.controllers.ReplicationControllers(key.Namespace).Get(key.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil || federationapi.IsTemplate(r) {
		return err
	}
	set, settled := asSet(r), c.pods.Satisfied(ctx, r)
	pods, err := c.pods.Claim(ctx, r, set.Spec.Selector, func(ctx context.Context) (metav1.Object, error) {
		return c.Client.CoreV1().ReplicationControllers(r.Namespace).Get(ctx, r.Name, metav1.GetOptions{})
	})
	if err != nil {
		return err
	}
	p := decide(observed{set: set, pods: pods, crowd: map[string]int{}, settled: settled, now: time.Now()})
	reason := "FailedDelete"
	if p.create > 0 {
		reason, err = "FailedCreate", c.pods.Create(ctx, r, p.create, func(int) *corev1.Pod { return c.pods.FromTemplate(r, r.Spec.Template) })
	} else {
		err = c.pods.Delete(ctx, r, p.remove)
	}
	if settled {
		failed(&p.status, reason, err, time.Now())
	}
	update := c.Client.CoreV1().ReplicationControllers(r.Namespace).UpdateStatus
	if err := reconcile.Report(ctx, r, statusOf(p.status), func(r *corev1.ReplicationController) *corev1.ReplicationControllerStatus { return &r.Status }, update); err != nil {
		return err
	}
	if p.again > 0 {
		c.loop.AddAfter(key, p.again)
	}
	return err
}

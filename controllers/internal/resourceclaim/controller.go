package resourceclaim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	corelisters "k8s.io/client-go/listers/core/v1"
	resourcelisters "k8s.io/client-go/listers/resource/v1"
	"k8s.io/client-go/tools/cache"
	podclaims "k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	workers = 4
	// recheck is the polling interval for a consumer that is not in the cache. After a relist, it
	// may never appear there.
	recheck = 30 * time.Second
	// byReference indexes pods by the keys of their claims and templates.
	byReference = "resourceclaim"
)

type kind string

const (
	podKind      kind = "pod"
	claimKind    kind = "claim"
	templateKind kind = "template"
)

type key struct {
	kind            kind
	namespace, name string
}

func (k key) String() string { return string(k.kind) + " " + k.namespace + "/" + k.name }

// Controller creates, reserves and releases the claims of pods.
type Controller struct {
	reconcile.Config
	loop      *reconcile.Loop[key]
	podIndex  cache.Indexer
	pods      corelisters.PodLister
	claims    resourcelisters.ResourceClaimLister
	templates resourcelisters.ResourceClaimTemplateLister
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	pods, api := cfg.Informers.Core().V1().Pods(), cfg.Informers.Resource().V1()
	c := &Controller{
		Config: cfg, podIndex: pods.Informer().GetIndexer(),
		pods: pods.Lister(), claims: api.ResourceClaims().Lister(), templates: api.ResourceClaimTemplates().Lister(),
	}
	if err := informer.AddIndex(pods.Informer(), byReference, references); err != nil {
		return nil, err
	}
	c.loop = reconcile.NewLoop(cfg, "resourceclaim", workers, c.reconcile)
	return c, errors.Join(
		reconcile.Watch(c.loop, pods.Informer(), c.podChanged),
		reconcile.Watch(c.loop, api.ResourceClaims().Informer(), func(old, new *resourcev1.ResourceClaim) {
			claim := cmp.Or(new, old)
			c.loop.Add(key{claimKind, claim.Namespace, claim.Name})
			c.enqueuePods(key{claimKind, claim.Namespace, claim.Name})
		}),
		reconcile.Watch(c.loop, api.ResourceClaimTemplates().Informer(), func(_, new *resourcev1.ResourceClaimTemplate) {
			if new != nil {
				c.enqueuePods(key{templateKind, new.Namespace, new.Name})
			}
		}),
	)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func references(pod *corev1.Pod) (keys []string) {
	for name := range podclaims.PodClaims(pod) {
		keys = append(keys, key{claimKind, pod.Namespace, name}.String())
	}
	for _, entry := range pod.Spec.ResourceClaims {
		if entry.ResourceClaimTemplateName != nil {
			keys = append(keys, key{templateKind, pod.Namespace, *entry.ResourceClaimTemplateName}.String())
		}
	}
	return keys
}

func (c *Controller) enqueuePods(referring key) {
	for _, pod := range informer.ByIndex[corev1.Pod](c.podIndex, byReference, referring.String()) {
		c.loop.Add(key{podKind, referring.namespace, pod.Name})
	}
}

func (c *Controller) podChanged(old, new *corev1.Pod) {
	pod := cmp.Or(new, old)
	if new != nil && !done(new) {
		if len(pod.Spec.ResourceClaims) > 0 {
			c.loop.Add(key{podKind, pod.Namespace, pod.Name})
		}
		return
	}
	for name := range podclaims.PodClaims(pod) {
		c.loop.Add(key{claimKind, pod.Namespace, name})
	}
}

func (c *Controller) reconcile(ctx context.Context, k key) error {
	if k.kind == podKind {
		pod, err := c.pods.Pods(k.namespace).Get(k.name)
		if err != nil || pod.DeletionTimestamp != nil || done(pod) {
			return nil // a cache fails only with NotFound
		}
		return errors.Join(c.generate(ctx, pod), c.reserve(ctx, pod))
	}
	claim, err := c.claims.ResourceClaims(k.namespace).Get(k.name)
	if err != nil {
		return nil
	}
	if err := c.release(ctx, claim); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

// generate creates the claims that the pod wants from templates, and records their names.
func (c *Controller) generate(ctx context.Context, pod *corev1.Pod) error {
	var statuses []corev1.PodResourceClaimStatus
	for _, entry := range pod.Spec.ResourceClaims {
		if entry.ResourceClaimTemplateName == nil {
			continue
		}
		if name, _, err := podclaims.Name(pod, &entry); err == nil {
			if name == nil {
				continue // the status says that no claim is needed
			}
			owned, err := c.owns(ctx, pod, *name)
			if err != nil {
				return err
			}
			if owned {
				continue
			}
		}
		if err := c.create(ctx, pod, entry); err != nil {
			c.Recorder.Eventf(pod, corev1.EventTypeWarning, "FailedResourceClaimCreation", "PodResourceClaim %s: %v", entry.Name, err)
			return fmt.Errorf("create the claim for %s: %w", entry.Name, err)
		}
		statuses = append(statuses, corev1.PodResourceClaimStatus{Name: entry.Name, ResourceClaimName: new(generatedName(pod, entry.Name))})
	}
	if len(statuses) == 0 {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": pod.UID}, "status": map[string]any{"resourceClaimStatuses": statuses}})
	if err == nil {
		_, err = c.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("set status.resourceClaimStatuses: %w", err)
	}
	return nil
}

// owns reports whether the named claim exists and was made for the pod.
func (c *Controller) owns(ctx context.Context, pod *corev1.Pod, name string) (bool, error) {
	claim, err := c.claims.ResourceClaims(pod.Namespace).Get(name)
	if err != nil { // the cache may be behind
		c.loop.ConfirmCreation(key{podKind, pod.Namespace, pod.Name})
		claim, err = c.Client.ResourceV1().ResourceClaims(pod.Namespace).Get(ctx, name, metav1.GetOptions{})
	}
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil && metav1.IsControlledBy(claim, pod), err
}

func (c *Controller) create(ctx context.Context, pod *corev1.Pod, entry corev1.PodResourceClaim) error {
	template, err := c.templates.ResourceClaimTemplates(pod.Namespace).Get(*entry.ResourceClaimTemplateName)
	if err != nil {
		return fmt.Errorf("resource claim template %q: %w", *entry.ResourceClaimTemplateName, err)
	}
	claim := newClaim(pod, entry.Name, template)
	c.loop.ConfirmCreation(key{podKind, pod.Namespace, pod.Name})
	_, err = c.Client.ResourceV1().ResourceClaims(pod.Namespace).Create(ctx, claim, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		if owned, readErr := c.owns(ctx, pod, claim.Name); owned || readErr != nil {
			return readErr
		}
	}
	return err
}

// reserve adds a pod to the consumers of its allocated claims if it was bound without the scheduler.
func (c *Controller) reserve(ctx context.Context, pod *corev1.Pod) error {
	if pod.Spec.NodeName == "" {
		return nil
	}
	for name, generated := range podclaims.PodClaims(pod) {
		claim, err := c.claims.ResourceClaims(pod.Namespace).Get(name)
		if err != nil || generated && !metav1.IsControlledBy(claim, pod) || claim.Status.Allocation == nil || claim.DeletionTimestamp != nil ||
			podclaims.IsReservedForPod(pod, claim, false) || len(claim.Status.ReservedFor) >= resourcev1.ResourceClaimReservedForMaxSize {
			continue // a change of the claim queues the pod again
		}
		claim = claim.DeepCopy()
		claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: pod.Name, UID: pod.UID})
		if _, err := c.Client.ResourceV1().ResourceClaims(pod.Namespace).UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("reserve claim %s: %w", name, err)
		}
	}
	return nil
}

// release removes the consumers of a claim that have ended, and cleans up after the last. Each write
// carries the resourceVersion, so none overrides a new reservation by the scheduler.
func (c *Controller) release(ctx context.Context, claim *resourcev1.ResourceClaim) error {
	gone, err := c.endedConsumers(ctx, claim)
	if err != nil {
		return err
	}
	api := c.Client.ResourceV1().ResourceClaims(claim.Namespace)
	status, finalize := released(claim, gone)
	claim = claim.DeepCopy()
	if !equality.Semantic.DeepEqual(status, claim.Status) {
		claim.Status = status
		if claim, err = api.UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("update the status: %w", err)
		}
	}
	if finalize {
		claim.Finalizers = slices.DeleteFunc(claim.Finalizers, func(f string) bool { return f == resourcev1.Finalizer })
		if claim, err = api.Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("remove the finalizer: %w", err)
		}
	}
	// The garbage collector deletes the claims of deleted pods, but a finished pod may stay for long.
	owner := metav1.GetControllerOfNoCopy(claim)
	if owner == nil || owner.APIVersion != "v1" || owner.Kind != "Pod" || len(claim.Status.ReservedFor) > 0 || claim.DeletionTimestamp != nil {
		return nil
	}
	if pod, err := c.pods.Pods(claim.Namespace).Get(owner.Name); err != nil || pod.UID != owner.UID || !done(pod) {
		return nil
	}
	if err := api.Delete(ctx, claim.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &claim.UID}}); err != nil {
		return fmt.Errorf("delete the claim of a finished pod: %w", err)
	}
	return nil
}

// endedConsumers returns the pods in reservedFor that no longer use the claim.
func (c *Controller) endedConsumers(ctx context.Context, claim *resourcev1.ResourceClaim) (sets.Set[types.UID], error) {
	gone := sets.New[types.UID]()
	for _, consumer := range claim.Status.ReservedFor {
		if consumer.APIGroup != "" || consumer.Resource != "pods" {
			continue
		}
		pod, err := c.pods.Pods(claim.Namespace).Get(consumer.Name)
		if err != nil || pod.UID != consumer.UID { // the scheduler may know the pod before this cache does
			c.loop.AddAfter(key{claimKind, claim.Namespace, claim.Name}, recheck)
			pod, err = c.Client.CoreV1().Pods(claim.Namespace).Get(ctx, consumer.Name, metav1.GetOptions{})
		}
		if err != nil && !apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("read pod %s: %w", consumer.Name, err)
		}
		if err != nil || pod.UID != consumer.UID || done(pod) {
			gone.Insert(consumer.UID)
		}
	}
	return gone, nil
}

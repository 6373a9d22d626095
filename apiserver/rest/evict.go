package rest

import (
	"fmt"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/component-helpers/apps/poddisruptionbudget"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

var budgets = schema.GroupResource{Group: policyv1.GroupName, Resource: "poddisruptionbudgets"}

// maxDisrupted limits status.disruptedPods, the evictions that the disruption controller has not
// yet observed.
const maxDisrupted = 2000

// evict implements the eviction subresource: it deletes a pod only if its PodDisruptionBudget
// allows it.
func (c *call) evict() error {
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	e, kind := &policyv1.Eviction{}, policyv1.SchemeGroupVersion.WithKind("Eviction")
	if err := c.decode(e, kind, o.FieldValidation); err != nil {
		return err
	}
	if err := c.admit(admission.Create, kind, e, o.DryRun); err != nil {
		return err
	}
	if e.Name != "" && e.Name != c.Name {
		return apierrors.NewBadRequest("name in URL does not match name in Eviction object")
	}
	deletion := e.DeleteOptions
	if deletion == nil {
		deletion = &metav1.DeleteOptions{}
	}
	if len(deletion.DryRun) == 0 {
		deletion.DryRun = o.DryRun
	}
	if err := invalidOptions(deletion, metav1validation.ValidateDeleteOptions(deletion)); err != nil {
		return err
	}
	budget, free, err := c.budget()
	if err != nil {
		return err
	}
	if budget != nil && !free {
		if err := c.decrementBudget(budget, deletion.DryRun); err != nil {
			return err
		}
	}
	// Adding the condition would change the resourceVersion.
	if deletion.Preconditions == nil || deletion.Preconditions.ResourceVersion == nil {
		if err := c.markEvicted(deletion.DryRun); err != nil {
			return err
		}
		if free { // the pod must still be one that the budget does not count
			pod, err := c.pod()
			if err != nil {
				return err
			}
			if condition.PodReady(pod) {
				return stillProcessed(budget)
			}
			deletion = deletion.DeepCopy()
			if deletion.Preconditions == nil {
				deletion.Preconditions = &metav1.Preconditions{}
			}
			deletion.Preconditions.ResourceVersion = &pod.ResourceVersion
		}
	}
	t := c.target(deletion.DryRun, "")
	t.Subresource, t.Admitted = "", true
	if _, _, err := c.api.Writer.Delete(c.context(), t, deletion); err != nil {
		return err
	}
	return c.value(http.StatusCreated, &metav1.Status{Status: metav1.StatusSuccess, Code: http.StatusCreated}, statusKind)
}

// markEvicted adds the DisruptionTarget condition to a pod.
func (c *call) markEvicted(dryRun []string) error {
	return c.changePod(dryRun, func(pod *corev1.Pod) error {
		if pod.Status.Phase != corev1.PodFailed && pod.Status.Phase != corev1.PodSucceeded && pod.DeletionTimestamp == nil {
			setCondition(&pod.Status, corev1.PodCondition{
				Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue,
				Reason: "EvictionByEvictionAPI", Message: "Eviction API: evicting",
			})
		}
		return nil
	})
}

// budget returns the pod's PodDisruptionBudget, or nil if it has none or its eviction causes no
// disruption. free means that the pod is unhealthy and can be evicted without decrementing the
// budget.
func (c *call) budget() (_ *policyv1.PodDisruptionBudget, free bool, _ error) {
	resource := c.api.Table.View().Named(budgets)
	pod, err := c.pod()
	if err != nil || resource == nil || pod.DeletionTimestamp != nil {
		return nil, false, err
	}
	switch pod.Status.Phase {
	case corev1.PodSucceeded, corev1.PodFailed, corev1.PodPending:
		return nil, false, nil
	}
	if err := c.api.Cache.Sync(c.context()); err != nil {
		return nil, false, err
	}
	var found []*policyv1.PodDisruptionBudget
	kind := c.api.Cache.Kind(resource)
	kind.State().Range(kind.Key(c.Namespace, ""), "", func(o *cache.Object) bool {
		obj, decodeErr := o.Decoded()
		if decodeErr != nil {
			err = decodeErr
			return false
		}
		b := obj.(*policyv1.PodDisruptionBudget)
		if selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector); err == nil && selector.Matches(labels.Set(pod.Labels)) {
			found = append(found, b)
		}
		return true
	})
	switch {
	case err != nil || len(found) == 0:
		return nil, false, err
	case len(found) > 1:
		return nil, false, statusError(http.StatusInternalServerError, "", "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.")
	}
	b := found[0]
	if !condition.PodReady(pod) {
		policy := b.Spec.UnhealthyPodEvictionPolicy
		free = policy != nil && *policy == policyv1.AlwaysAllow || b.Status.CurrentHealthy >= b.Status.DesiredHealthy && b.Status.DesiredHealthy > 0
	}
	return b, free, nil
}

// decrementBudget takes one allowed disruption from a budget, or fails if none is left.
func (c *call) decrementBudget(b *policyv1.PodDisruptionBudget, dryRun []string) error {
	t := c.target(dryRun, "")
	t.Resource, t.Subresource, t.Name = c.api.Table.View().Named(budgets), "", b.Name
	err := c.api.Writer.Act(c.context(), t, func(obj registry.Object) error {
		b := obj.(*policyv1.PodDisruptionBudget)
		resource := schema.GroupResource{Group: policyv1.GroupName, Resource: "poddisruptionbudget"}
		switch s := &b.Status; {
		case s.ObservedGeneration < b.Generation:
			return stillProcessed(b)
		case s.DisruptionsAllowed < 0:
			return apierrors.NewForbidden(resource, b.Name, fmt.Errorf("pdb disruptions allowed is negative"))
		case len(s.DisruptedPods) > maxDisrupted:
			return apierrors.NewForbidden(resource, b.Name, fmt.Errorf("DisruptedPods map too big - too many evictions not confirmed by PDB controller"))
		case s.DisruptionsAllowed == 0:
			return overBudget(b, 0, fmt.Sprintf("The disruption budget %s needs %d healthy pods and has %d currently", b.Name, s.DesiredHealthy, s.CurrentHealthy))
		}
		b.Status.DisruptionsAllowed--
		if b.Status.DisruptionsAllowed == 0 {
			poddisruptionbudget.UpdateDisruptionAllowedCondition(b)
		}
		if b.Status.DisruptedPods == nil {
			b.Status.DisruptedPods = map[string]metav1.Time{}
		}
		b.Status.DisruptedPods[c.Name] = metav1.Now()
		return nil
	})
	if apierrors.IsNotFound(err) {
		return nil // the budget was deleted
	}
	return err
}

func overBudget(b *policyv1.PodDisruptionBudget, retry int, why string) error {
	err := apierrors.NewTooManyRequests("Cannot evict pod as it would violate the pod's disruption budget.", retry)
	err.ErrStatus.Details.Causes = append(err.ErrStatus.Details.Causes, metav1.StatusCause{Type: policyv1.DisruptionBudgetCause, Message: why})
	return err
}

func stillProcessed(b *policyv1.PodDisruptionBudget) error {
	return overBudget(b, 10, fmt.Sprintf("The disruption budget %s is still being processed by the server.", b.Name))
}

package rest

import (
	"fmt"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// bind implements the binding subresource, with which the scheduler assigns a pod to a node. A pod
// can be bound only once.
func (c *call) bind() error {
	o := &metav1.CreateOptions{}
	if err := decodeOptions(c.query, o, metav1validation.ValidateCreateOptions); err != nil {
		return err
	}
	b, kind := &corev1.Binding{}, corev1.SchemeGroupVersion.WithKind("Binding")
	if err := c.decode(b, kind, o.FieldValidation); err != nil {
		return err
	}
	if c.Subresource == "" {
		c.Name = b.Name
	}
	if err := c.admit(admission.Create, kind, b, o.DryRun); err != nil {
		return err
	}
	switch {
	case b.Name != c.Name:
		return apierrors.NewBadRequest("name in URL does not match name in Binding object")
	case b.Namespace != "" && b.Namespace != c.Namespace:
		return apierrors.NewBadRequest("the namespace of the provided object does not match the namespace sent on the request")
	case b.Target.Kind != "" && b.Target.Kind != "Node":
		return apierrors.NewBadRequest(`target.kind: Unsupported value: "` + b.Target.Kind + `": supported values: "Node", "<empty>"`)
	case b.Target.Name == "":
		return apierrors.NewBadRequest("target.name: Required value")
	}
	err := c.changePod(o.DryRun, func(pod *corev1.Pod) error {
		reject := func(format string, args ...any) error {
			return apierrors.NewConflict(corev1.Resource("pods/binding"), pod.Name, fmt.Errorf(format, args...))
		}
		switch {
		case b.UID != "" && b.UID != pod.UID:
			return reject("Precondition failed: UID in precondition: %v, UID in object meta: %v", b.UID, pod.UID)
		case b.ResourceVersion != "" && b.ResourceVersion != pod.ResourceVersion:
			return reject("Precondition failed: resourceVersion in precondition: %v, resourceVersion in object meta: %v", b.ResourceVersion, pod.ResourceVersion)
		case pod.DeletionTimestamp != nil:
			return reject("pod %s is being deleted, cannot be assigned to a host", pod.Name)
		case pod.Spec.NodeName != "":
			return reject("pod %v is already assigned to node %q", pod.Name, pod.Spec.NodeName)
		case len(pod.Spec.SchedulingGates) != 0:
			return reject("pod %v has non-empty .spec.schedulingGates", pod.Name)
		}
		pod.Spec.NodeName = b.Target.Name
		pod.Status.NominatedNodeName = ""
		pod.Annotations = merged(pod.Annotations, b.Annotations)
		pod.Labels = merged(pod.Labels, b.Labels)
		setCondition(&pod.Status, corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionTrue})
		return nil
	})
	if err != nil {
		return err
	}
	return c.value(http.StatusCreated, &metav1.Status{Status: metav1.StatusSuccess, Code: http.StatusCreated}, statusKind)
}

func merged(into, from map[string]string) map[string]string {
	if into == nil && len(from) > 0 {
		into = map[string]string{}
	}
	for k, v := range from {
		into[k] = v
	}
	return into
}

// changePod modifies a pod directly, bypassing the update rules that would forbid the change to a
// client.
func (c *call) changePod(dryRun []string, change func(*corev1.Pod) error) error {
	t := c.target(dryRun, "")
	t.Resource = c.api.core("pods")
	return c.api.Writer.Act(c.context(), t, func(obj registry.Object) error { return change(obj.(*corev1.Pod)) })
}

func setCondition(s *corev1.PodStatus, now corev1.PodCondition) {
	now.LastTransitionTime = metav1.Now()
	for i := range s.Conditions {
		if old := &s.Conditions[i]; old.Type == now.Type {
			if old.Status == now.Status {
				now.LastTransitionTime = old.LastTransitionTime
			}
			*old = now
			return
		}
	}
	s.Conditions = append(s.Conditions, now)
}

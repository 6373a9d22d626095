package admission

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	resourcehelper "k8s.io/component-helpers/resource"
)

// limitAnnotation lists the requests and limits that LimitRanger set on a pod.
const limitAnnotation = "kubernetes.io/limit-ranger"

func limitRanges(a *Attributes, cluster Cluster) (items []corev1.LimitRangeItem, err error) {
	found, err := cluster.List(schema.GroupResource{Resource: "limitranges"}, a.Namespace)
	for _, obj := range found {
		items = append(items, obj.(*corev1.LimitRange).Spec.Limits...)
	}
	return items, err
}

// setDefaultLimits fills in missing container requests and limits from the namespace's LimitRanges.
func setDefaultLimits(_ context.Context, a *Attributes, cluster Cluster) error {
	items, err := limitRanges(a, cluster)
	if err != nil || len(items) == 0 {
		return err
	}
	pod := a.Object.(*corev1.Pod)
	requests, limits := corev1.ResourceList{}, corev1.ResourceList{}
	for _, item := range items {
		if item.Type == corev1.LimitTypeContainer {
			maps.Copy(requests, item.DefaultRequest)
			maps.Copy(limits, item.Default)
		}
	}
	var notes []string
	for _, list := range []struct {
		kind       string
		containers []corev1.Container
	}{{"container", pod.Spec.Containers}, {"init container", pod.Spec.InitContainers}} {
		for i := range list.containers {
			c := &list.containers[i]
			for _, given := range []struct {
				name string
				to   *corev1.ResourceList
				from corev1.ResourceList
			}{{"request", &c.Resources.Requests, requests}, {"limit", &c.Resources.Limits, limits}} {
				if names := addMissing(given.to, given.from); len(names) > 0 {
					notes = append(notes, fmt.Sprintf("%s %s for %s %s", strings.Join(names, ", "), given.name, list.kind, c.Name))
				}
			}
		}
	}
	if len(notes) > 0 {
		if pod.Annotations == nil {
			pod.Annotations = map[string]string{}
		}
		pod.Annotations[limitAnnotation] = "LimitRanger plugin set: " + strings.Join(notes, "; ")
	}
	return nil
}

// addMissing copies the missing resources into a list and returns their names.
func addMissing(to *corev1.ResourceList, from corev1.ResourceList) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(from)) {
		if _, ok := (*to)[name]; ok {
			continue
		}
		if *to == nil {
			*to = corev1.ResourceList{}
		}
		(*to)[name] = from[name].DeepCopy()
		names = append(names, string(name))
	}
	return names
}

// checkLimits rejects a pod whose requests or limits are outside the namespace's LimitRanges.
func checkLimits(_ context.Context, a *Attributes, cluster Cluster) error {
	items, err := limitRanges(a, cluster)
	if err != nil || len(items) == 0 {
		return err
	}
	pod := a.Object.(*corev1.Pod)
	var errs []error
	for _, item := range items {
		switch item.Type {
		case corev1.LimitTypeContainer:
			for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
				errs = append(errs, checkLimitItem(&item, c.Resources.Requests, c.Resources.Limits)...)
			}
		case corev1.LimitTypePod:
			errs = append(errs, checkLimitItem(&item, resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}), resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{}))...)
		}
	}
	return limitError(a, errs)
}

// checkResizeLimits is checkLimits for the resize subresource.
func checkResizeLimits(ctx context.Context, a *Attributes, cluster Cluster) error {
	if _, ok := a.Object.(*corev1.Pod); !ok || a.Subresource != "resize" {
		return nil
	}
	return checkLimits(ctx, a, cluster)
}

func limitError(a *Attributes, errs []error) error {
	if all := utilerrors.NewAggregate(errs); all != nil {
		return forbidden(a, "%s", all.Error())
	}
	return nil
}

// checkLimitItem checks requests and limits against one item of a LimitRange.
func checkLimitItem(item *corev1.LimitRangeItem, requests, limits corev1.ResourceList) (errs []error) {
	for name, least := range item.Min {
		rule := fmt.Sprintf("minimum %s usage per %s is %s", name, item.Type, least.String())
		request, asked := requests[name]
		limit, limited := limits[name]
		switch {
		case !asked:
			errs = append(errs, errors.New(rule+".  No request is specified"))
		case request.Cmp(least) < 0:
			errs = append(errs, fmt.Errorf("%s, but request is %s", rule, request.String()))
		case limited && limit.Cmp(least) < 0:
			errs = append(errs, fmt.Errorf("%s, but limit is %s", rule, limit.String()))
		}
	}
	for name, most := range item.Max {
		rule := fmt.Sprintf("maximum %s usage per %s is %s", name, item.Type, most.String())
		request, asked := requests[name]
		limit, limited := limits[name]
		switch {
		case !limited:
			errs = append(errs, errors.New(rule+".  No limit is specified"))
		case limit.Cmp(most) > 0:
			errs = append(errs, fmt.Errorf("%s, but limit is %s", rule, limit.String()))
		case asked && request.Cmp(most) > 0:
			errs = append(errs, fmt.Errorf("%s, but request is %s", rule, request.String()))
		}
	}
	for name, most := range item.MaxLimitRequestRatio {
		errs = append(errs, ratio(name, item.Type, most, requests[name], limits[name])...)
	}
	return errs
}

func ratio(name corev1.ResourceName, of corev1.LimitType, most, request, limit resource.Quantity) []error {
	rule := fmt.Sprintf("%s max limit to request ratio per %s is %s", name, of, most.String())
	switch {
	case request.IsZero():
		return []error{errors.New(rule + ", but no request is specified or request is 0")}
	case limit.IsZero():
		return []error{errors.New(rule + ", but no limit is specified or limit is 0")}
	}
	if is := limit.AsApproximateFloat64() / request.AsApproximateFloat64(); is > most.AsApproximateFloat64() {
		return []error{fmt.Errorf("%s, but provided ratio is %f", rule, is)}
	}
	return nil
}

// checkClaimLimits rejects a claim whose size is outside the namespace's LimitRanges.
func checkClaimLimits(_ context.Context, a *Attributes, cluster Cluster) error {
	if a.Old != nil && a.Old.GetDeletionTimestamp() != nil {
		return nil // do not block its deletion
	}
	items, err := limitRanges(a, cluster)
	if err != nil {
		return err
	}
	requests := a.Object.(*corev1.PersistentVolumeClaim).Spec.Resources.Requests
	var errs []error
	for _, item := range items {
		if item.Type != corev1.LimitTypePersistentVolumeClaim {
			continue
		}
		for name, least := range item.Min {
			if size := requests[name]; size.Cmp(least) < 0 {
				errs = append(errs, fmt.Errorf("minimum %s usage per %s is %s, but request is %s", name, item.Type, least.String(), size.String()))
			}
		}
		for name, most := range item.Max {
			if size := requests[name]; size.Cmp(most) > 0 {
				errs = append(errs, fmt.Errorf("maximum %s usage per %s is %s, but request is %s", name, item.Type, most.String(), size.String()))
			}
		}
	}
	return limitError(a, errs)
}

package framework

import (
	"math/rand/v2"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
)

func TestRequestsEqualTheLibrarysWithoutShortcuts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	list := func(oneIn int) (l corev1.ResourceList) {
		if random.IntN(oneIn) > 0 {
			return nil
		}
		l = corev1.ResourceList{}
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			if random.IntN(5) > 0 {
				l[name] = *resource.NewMilliQuantity(random.Int64N(3)*70, resource.DecimalSI)
			}
		}
		return l
	}
	for range 2000 {
		pod := &corev1.Pod{Spec: corev1.PodSpec{Overhead: list(3)}}
		add := func(name string, containers *[]corev1.Container, statuses *[]corev1.ContainerStatus) {
			*containers = append(*containers, corev1.Container{Name: name, Resources: corev1.ResourceRequirements{Requests: list(1)}})
			status := corev1.ContainerStatus{Name: name, AllocatedResources: list(8)}
			if actual := list(8); actual != nil {
				status.Resources = &corev1.ResourceRequirements{Requests: actual}
			}
			if random.IntN(3) == 0 {
				status.AllocatedResources = (*containers)[0].Resources.Requests
			}
			*statuses = append(*statuses, status)
		}
		add("main", &pod.Spec.Containers, &pod.Status.ContainerStatuses)
		add("init", &pod.Spec.InitContainers, &pod.Status.InitContainerStatuses)
		if actual := list(8); actual != nil {
			pod.Status.Resources, pod.Status.AllocatedResources = &corev1.ResourceRequirements{Requests: actual}, list(2)
		}
		if random.IntN(8) == 0 {
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodResizePending, Reason: corev1.PodReasonInfeasible}}
		}
		exact, defaulted := requests(pod)
		for _, c := range []struct {
			got      Resources
			defaults corev1.ResourceList
		}{{exact, nil}, {defaulted, defaultRequests}} {
			want := ResourcesOf(resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{
				UseStatusResources: true, InPlacePodLevelResourcesVerticalScalingEnabled: true, NonMissingContainerRequests: c.defaults,
			}))
			if want.Pods = 1; !reflect.DeepEqual(c.got, want) {
				t.Fatalf("with the defaults %v: got %+v, want %+v for\n%+v", c.defaults, c.got, want, pod)
			}
		}
	}
}

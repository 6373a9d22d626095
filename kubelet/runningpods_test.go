package kubelet

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// threeContainers is a runtime with two containers of pod a, and one of pod b.
type threeContainers struct{ cri.RuntimeServiceClient }

func (threeContainers) ListContainers(context.Context, *cri.ListContainersRequest, ...grpc.CallOption) (*cri.ListContainersResponse, error) {
	list := &cri.ListContainersResponse{}
	for _, pod := range []string{"a", "b", "a"} {
		list.Containers = append(list.Containers, &cri.Container{Labels: map[string]string{labelPodUID: pod, labelPodName: pod}})
	}
	return list, nil
}

func TestRunningPodsGroupsContainers(t *testing.T) {
	k, response := &Kubelet{runtime: &runtime{RuntimeServiceClient: threeContainers{}}}, httptest.NewRecorder()
	k.serveRunningPods(response, httptest.NewRequest("GET", "/runningpods", nil))
	var list corev1.PodList
	err := json.Unmarshal(response.Body.Bytes(), &list)
	if err != nil || len(list.Items) != 2 || list.Items[0].Name != "a" || len(list.Items[0].Spec.Containers) != 2 {
		t.Errorf("got %s (%v)", response.Body, err)
	}
}

package kubelet

import (
	"net/http"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/server"
)

// serveRunningPods lists the pods that have running containers. Unlike /pods it asks the runtime,
// so a pod has only its identity and the names and images of those containers.
func (k *Kubelet) serveRunningPods(w http.ResponseWriter, r *http.Request) {
	running, err := k.runtime.ListContainers(r.Context(), &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		http.Error(w, "list containers: "+err.Error(), http.StatusInternalServerError)
		return
	}
	list := &corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}}
	index := map[string]int{} // into list.Items, by UID
	for _, c := range running.Containers {
		uid := c.Labels[labelPodUID]
		if _, ok := index[uid]; !ok {
			index[uid] = len(list.Items)
			list.Items = append(list.Items, corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				UID: types.UID(uid), Name: c.Labels[labelPodName], Namespace: c.Labels[labelPodNamespace],
			}})
		}
		spec := &list.Items[index[uid]].Spec
		spec.Containers = append(spec.Containers, corev1.Container{Name: c.Metadata.GetName(), Image: c.Annotations[annotationImage]})
	}
	server.WriteJSON(w, list)
}

package storageprotection

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestClaimsShareAListThatIsNewerThanTheirDeletion(t *testing.T) {
	user := corev1.Pod{Spec: corev1.PodSpec{NodeName: "n", Volumes: []corev1.Volume{{
		VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "used"}},
	}}}}
	client := fake.NewSimpleClientset()
	client.PrependReactor("list", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, &corev1.PodList{ListMeta: metav1.ListMeta{ResourceVersion: "100"}, Items: []corev1.Pod{user}}, nil
	})
	var live livePods
	for _, step := range []struct {
		namespace, name, version string
		lists                    int
	}{
		{"a", "first", "98", 1},
		{"a", "deleted-before-the-list", "99", 0},
		{"a", "deleted-at-the-list", "100", 0},
		{"a", "deleted-after-the-list", "101", 1},
		{"a", "used", "97", 1}, // its pod may be gone by now
		{"b", "other-namespace", "96", 1},
	} {
		client.ClearActions()
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: step.namespace, Name: step.name, ResourceVersion: step.version}}
		protected, err := live.protect(t.Context(), client, claim)
		if lists := len(client.Actions()); err != nil || protected != (step.name == "used") || lists != step.lists {
			t.Errorf("%s: protected %v after %d lists (want %d), error %v", step.name, protected, lists, step.lists, err)
		}
	}
}

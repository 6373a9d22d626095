package ownership

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// edits change a pod by a number below 3, so that the same changes come again with other values,
// and some change nothing.
var edits = []func(p *corev1.Pod, n int){
	func(p *corev1.Pod, n int) { p.Labels = map[string]string{"app": fmt.Sprint(n)} },
	func(p *corev1.Pod, n int) { p.Labels = []map[string]string{nil, {}, {"other": "x"}}[n] },
	func(p *corev1.Pod, n int) { p.Finalizers = []string{"a", "b"}[:n] },
	func(p *corev1.Pod, n int) { p.Spec.Containers[0].Image = fmt.Sprint(n) },
	func(p *corev1.Pod, n int) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A"}, {Name: "A"}}[:n] },
	func(p *corev1.Pod, n int) { p.Status.Message, p.Spec.NodeName = fmt.Sprint(n), fmt.Sprint(n) },
	func(p *corev1.Pod, n int) { p.Status.Conditions = []corev1.PodCondition{{Type: "A"}, {Type: "B"}}[n:] },
	func(p *corev1.Pod, n int) {
		p.Status.PodIPs = []corev1.PodIP{{IP: fmt.Sprint("10.0.0.", n)}, {IP: "10.0.0.15"}}
	},
	func(p *corev1.Pod, n int) { p.Status.PodIPs = []corev1.PodIP{{IP: []string{"0", `a"b`, "::1"}[n]}} },
	func(p *corev1.Pod, n int) { p.Spec.HostAliases = []corev1.HostAlias{{IP: fmt.Sprint("10.0.0.", n)}} },
	func(p *corev1.Pod, n int) {
		p.OwnerReferences = []metav1.OwnerReference{{UID: types.UID(fmt.Sprint(n))}}
	},
	func(p *corev1.Pod, n int) { p.ManagedFields = [][]metav1.ManagedFieldsEntry{nil, {}, {{}}}[n] },
}

func TestRecallEqualsCompare(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) { // both ways see the same clock
		l, random := New(registry.NewTable(nil)), rand.New(rand.NewSource(1))
		kind := corev1.SchemeGroupVersion.WithKind("Pod")
		short := 0
		for life := range 500 {
			old := examplePod()
			l.Update(Part{GroupVersionKind: kind}, nil, old, "m1")
			old.UID = "1"
			if life%2 == 0 {
				old.ManagedFields[0].Operation = metav1.ManagedFieldsOperationApply
			}
			for step := range 3 + life/495*20 {
				time.Sleep(time.Duration(random.Intn(2)) * time.Second)
				pod, part, manager := old.DeepCopy(), Part{kind, []string{"", "status"}[random.Intn(2)]}, fmt.Sprint("m", random.Intn(2))
				if step < 3 {
					edits[random.Intn(len(edits))](pod, random.Intn(3))
				} else { // more managers than an account takes
					manager = fmt.Sprint("m", 30-step)
					metav1.SetMetaDataLabel(&pod.ObjectMeta, manager, "x")
				}
				if memoizable(part, old, pod) {
					short++
				}
				want := registry.Named(pod.DeepCopy(), kind)
				l.compare(part, old, want, manager)
				l.Update(part, old, pod, manager)
				if diff := cmp.Diff(want.GetManagedFields(), pod.ManagedFields); diff != "" {
					t.Fatalf("life %d, step %d (-long +short):\n%s", life, step, diff)
				}
				old = pod
			}
		}
		if known := len(l.changes.seen); known == 0 || short-known < 50 {
			t.Errorf("%d changes went the short way and %d of them were new: too few were recalled", short, known)
		}
	})
}

func TestObjectsThatDifferInVariablesShareAResult(t *testing.T) {
	f := New(registry.NewTable(nil))
	kind := corev1.SchemeGroupVersion.WithKind("Pod")
	for n := range 100 {
		pod := examplePod()
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: "n", UID: types.UID(fmt.Sprint("a", n))}}
		f.Update(Part{GroupVersionKind: kind}, nil, pod, "controller")
		pod.UID = "1"
		running, address := pod.DeepCopy(), fmt.Sprint("10.0.0.", n)
		running.Status.PodIPs = []corev1.PodIP{{IP: address}}
		f.Update(Part{kind, "status"}, pod, running, "kubelet")
		if fields := running.ManagedFields[1].FieldsV1.GetRawString(); !strings.Contains(fields, address+`\"`) {
			t.Fatalf("the kubelet does not own %s: %s", address, fields)
		}
	}
	if got := len(f.changes.seen); got != 1 {
		t.Errorf("%d results are memoized, want 1", got)
	}
}

func TestMapKeysAreNotRenamed(t *testing.T) {
	const fields = `{"f:x\"k:{\"ip\":\"a\"}":{},"k:{\"ip\":\"a\"}":{}}`
	got, _ := rename(fields, func(string) string { return "b" })
	if want := `{"f:x\"k:{\"ip\":\"a\"}":{},"k:{\"ip\":\"b\"}":{}}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

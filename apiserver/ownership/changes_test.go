package ownership

import (
	"fmt"
	"hash/maphash"
	"math/rand"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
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
	func(p *corev1.Pod, n int) { p.ManagedFields = [][]metav1.ManagedFieldsEntry{nil, {}, {{}}}[n] },
}

func TestRecallEqualsCompare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // both ways see the same clock
		l, random := New(registry.NewTable(nil)), rand.New(rand.NewSource(1))
		kind := corev1.SchemeGroupVersion.WithKind("Pod")
		short := 0
		for life := range 150 {
			old := examplePod()
			l.Update(Part{GroupVersionKind: kind}, nil, old, "m1")
			old.UID = "1"
			if life%2 == 0 {
				old.ManagedFields[0].Operation = metav1.ManagedFieldsOperationApply
			}
			for step := range 3 + life/145*20 {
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
		if known := len(l.changes.seen) + len(l.values.seen); known == 0 || short-known < 50 {
			t.Errorf("%d changes went the short way and %d of them were new: too few were recalled", short, known)
		}
	})
}

// Changes that newValues does not distinguish must also be equivalent for the library.
func TestNewValuesTellsChangesApart(t *testing.T) {
	l, random := New(registry.NewTable(nil)), rand.New(rand.NewSource(1))
	part := Part{GroupVersionKind: coordinationv1.SchemeGroupVersion.WithKind("Lease")}
	text := func() string { return []string{"", "a", "a", "a", "b", "b"}[random.Intn(6)] }
	moment := func() time.Time { return time.Unix(1, []int64{0, 1, 1e3, 1e9}[random.Intn(4)]) }
	lease := func() registry.Object {
		return registry.Named(&coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{GenerateName: text(), Labels: map[string]string{"a": text(), text(): "b"}, DeletionTimestamp: &metav1.Time{Time: moment()}},
			Spec:       coordinationv1.LeaseSpec{HolderIdentity: new(text()), RenewTime: &metav1.MicroTime{Time: moment()}},
		}, part.GroupVersionKind)
	}
	var h maphash.Hash
	library, repeated := map[uint64]uint64{}, 0
	for range 3000 {
		a, b := lease(), lease()
		if h.Reset(); !newValues(&h, reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()) {
			continue
		}
		short := h.Sum64()
		h.Reset()
		if err := l.hashDifference(&h, part, a, b); err != nil {
			t.Fatal(err)
		}
		if long, seen := library[short]; seen && long != h.Sum64() {
			t.Fatalf("taken for another change:\n%s", cmp.Diff(a, b))
		} else if seen {
			repeated++
		}
		library[short] = h.Sum64()
	}
	if repeated < 100 {
		t.Errorf("only %d changes came again", repeated)
	}
}

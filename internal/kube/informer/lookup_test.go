package informer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

func idle() cache.SharedIndexInformer {
	return cache.NewSharedIndexInformer(nil, &corev1.Pod{}, 0, cache.Indexers{})
}

func names[T metav1.Object](objects []T, keep func(T) bool) (list []string) {
	for _, obj := range objects {
		if keep == nil || keep(obj) {
			list = append(list, obj.GetName())
		}
	}
	slices.Sort(list)
	return list
}

func budgetSelector(b *policyv1.PodDisruptionBudget) labels.Selector {
	selector, _ := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	return selector
}

func TestLookupsEqualScans(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	someLabels := func() map[string]string {
		set := map[string]string{}
		for range random.IntN(4) {
			set[pick("app", "tier", "app.kubernetes.io/name")] = pick("a", "b", "")
		}
		return set
	}
	podCache, budgetCache := idle(), idle()
	byLabels, byOwner := IndexLabels[*corev1.Pod](podCache), IndexOwners[*corev1.Pod](podCache)
	IndexSelectors(budgetCache, budgetSelector)
	bySelector := IndexSelectors(budgetCache, budgetSelector) // as after the restart of a controller

	var pods []*corev1.Pod
	var budgets []*policyv1.PodDisruptionBudget
	for i := range 200 {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i), Namespace: pick("x", "y"), UID: types.UID(fmt.Sprint(i)), Labels: someLabels()}}
		if i%3 > 0 {
			pod.OwnerReferences = []metav1.OwnerReference{{UID: types.UID(pick("0", "1", "2")), Controller: new(i%7 > 0)}}
		}
		budget := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i), Namespace: pick("x", "y")}}
		if i%10 > 0 {
			budget.Spec.Selector = &metav1.LabelSelector{MatchLabels: someLabels()}
		}
		if i%10 > 6 {
			budget.Spec.Selector.MatchExpressions = []metav1.LabelSelectorRequirement{{
				Key: "app", Operator: metav1.LabelSelectorOperator(pick("In", "NotIn")), Values: []string{"a", "b"}[:1+i%2],
			}}
		}
		pods, budgets = append(pods, pod), append(budgets, budget)
		if podCache.GetIndexer().Add(pod) != nil || budgetCache.GetIndexer().Add(budget) != nil {
			t.Fatal("the cache rejects an object")
		}
	}

	expect := func(what string, got, want []string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	for _, b := range budgets {
		expect(fmt.Sprint("pods of ", budgetSelector(b)), names(byLabels.Select(b.Namespace, budgetSelector(b)), nil),
			names(pods, func(p *corev1.Pod) bool {
				return p.Namespace == b.Namespace && budgetSelector(b).Matches(labels.Set(p.Labels))
			}))
	}
	for _, p := range pods {
		expect(fmt.Sprint("budgets of ", p.Labels), names(bySelector.Selecting(p.Namespace, p.Labels), nil),
			names(budgets, func(b *policyv1.PodDisruptionBudget) bool {
				return p.Namespace == b.Namespace && budgetSelector(b).Matches(labels.Set(p.Labels))
			}))
		expect("owned by "+p.Name, names(byOwner.Owned(p.Namespace, p.UID), nil),
			names(pods, func(o *corev1.Pod) bool { return o.Namespace == p.Namespace && metav1.IsControlledBy(o, p) }))
		expect("claimable by "+p.Name, names(byOwner.Claimable(p), nil), names(pods, func(o *corev1.Pod) bool {
			return o.Namespace == p.Namespace && (metav1.IsControlledBy(o, p) || metav1.GetControllerOfNoCopy(o) == nil)
		}))
	}
}

func TestMissingIndexIsNoEmptyResult(t *testing.T) {
	defer func() { _ = recover() }()
	t.Errorf("got %v, want a panic", ByIndex[metav1.ObjectMeta](idle().GetIndexer(), "missing", "key"))
}

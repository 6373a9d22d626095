package framework

import (
	"hash/maphash"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

// Selector is a label selector for pods that rejects most of them without a map lookup. Affinity
// and spreading match a selector against every pod of the cluster, for each pod that is scheduled.
type Selector struct {
	labels labels.Selector
	needs  signature // of the labels that every matching pod has
}

// NewSelector returns a Selector that matches the same pods as selector.
func NewSelector(selector labels.Selector) Selector {
	s := Selector{labels: selector}
	requirements, _ := selector.Requirements()
	for _, r := range requirements {
		switch values := r.ValuesUnsorted(); r.Operator() {
		case selection.Equals, selection.DoubleEquals, selection.In:
			if len(values) == 1 {
				s.needs |= labelSignature(r.Key(), values[0])
			}
		}
	}
	return s
}

// Matches reports whether the selector matches the labels of pod.
func (s Selector) Matches(pod *Pod) bool {
	return s.needs&pod.lacks == 0 && s.labels.Matches(labels.Set(pod.Labels))
}

// signature is a Bloom filter of labels. Each label sets three bits, so about one in a hundred pods
// with five labels passes for a label that it does not have.
type signature uint64

var signatureSeed = maphash.MakeSeed()

func labelSignature(key, value string) signature {
	hash := maphash.Comparable(signatureSeed, [2]string{key, value})
	return 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63)
}

func signatureOf(set map[string]string) (s signature) {
	for key, value := range set {
		s |= labelSignature(key, value)
	}
	return s
}

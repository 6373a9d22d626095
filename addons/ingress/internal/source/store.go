package source

import (
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

// store passes a reflector's events on. Unlike an informer it has no queue and keeps no objects.
// Only the reflector's goroutine calls it.
type store struct {
	trim       func(metav1.Object)
	set        func(types.NamespacedName, metav1.Object) // nil for a deleted object
	names      map[types.NamespacedName]bool
	synced     chan struct{} // closed after the first list
	markSynced func()
}

func newStore(trim func(metav1.Object), set func(types.NamespacedName, metav1.Object)) *store {
	s := &store{trim: trim, set: set, names: map[types.NamespacedName]bool{}, synced: make(chan struct{})}
	s.markSynced = sync.OnceFunc(func() { close(s.synced) })
	return s
}

func nameOf(object any) types.NamespacedName {
	o := object.(metav1.Object)
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}
}

func (s *store) Add(object any) error {
	o, name := object.(metav1.Object), nameOf(object)
	s.trim(o)
	s.names[name] = true
	s.set(name, o)
	return nil
}

func (s *store) Update(object any) error { return s.Add(object) }

func (s *store) Delete(object any) error {
	delete(s.names, nameOf(object))
	s.set(nameOf(object), nil)
	return nil
}

// Replace never lets an object be absent that is in both the old and the new list.
func (s *store) Replace(list []any, _ string) error {
	old := s.names
	s.names = make(map[types.NamespacedName]bool, len(list))
	for _, object := range list {
		if err := s.Add(object); err != nil {
			return err
		}
	}
	for name := range old {
		if !s.names[name] {
			s.set(name, nil)
		}
	}
	s.markSynced()
	return nil
}

func (s *store) Resync() error { return nil }

// Transformer trims the objects of an initial list while the reflector collects them.
func (s *store) Transformer() cache.TransformFunc {
	return func(object any) (any, error) {
		s.trim(object.(metav1.Object))
		return object, nil
	}
}

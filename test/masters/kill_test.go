package masters

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/watch"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// change is a write, as its client was told of it or as a watch saw it.
type change struct {
	kind    watch.EventType
	version string // empty: its client does not know it
}

// A thousand clients each create, update and delete an object through the leading master, which is
// killed meanwhile. The clients and a watch fail over. The watch sees each write once, with its
// acknowledged resourceVersion.
func TestKilledMaster(t *testing.T) {
	const clients, writes = 1000, 3
	s := newSite(t)
	all := s.masters(3)
	s.check(s.retry(func() error {
		all = append(all[1:], all[0])
		metrics, err := all[0].CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(s.ctx)
		if !bytes.Contains(metrics, []byte("\netcd_server_is_leader 1")) {
			return errors.Join(err, errors.New("no master leads"))
		}
		return nil
	}))
	before, err := all[0].CoreV1().Secrets("default").List(s.ctx, metav1.ListOptions{})
	s.check(err)

	var work errgroup.Group
	var seen map[string][]change
	work.Go(func() (err error) {
		seen, err = s.follow(all, before.ResourceVersion, clients*writes)
		return err
	})
	var done, moved atomic.Int32
	told := make([][]change, clients)
	for i := range clients {
		work.Go(func() error {
			w := &writer{ctx: s.ctx, object: &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)}}}
			at := all[0]
			for _, kind := range []watch.EventType{watch.Added, watch.Modified, watch.Deleted} {
				err := s.retry(func() error {
					version, err := w.write(at.CoreV1().Secrets("default"), kind)
					if w.unsure = err != nil; !w.unsure {
						told[i] = append(told[i], change{kind, version})
					} else if at == all[0] {
						at = all[1+i%2]
						moved.Add(1)
					}
					return err
				})
				if err != nil {
					return fmt.Errorf("%s %s: %w", w.object.Name, kind, err)
				}
				if done.Add(1) == clients*writes/2 {
					all[0].kill()
				}
			}
			return nil
		})
	}
	s.check(work.Wait())
	if t.Logf("%d clients went to another master", moved.Load()); moved.Load() == 0 {
		t.Error("nobody noticed the kill")
	}
	for i, want := range told {
		same := func(got, want change) bool { return got == change{want.kind, cmp.Or(want.version, got.version)} }
		if got := seen[fmt.Sprint("s", i)]; !slices.EqualFunc(got, want, same) {
			t.Errorf("s%d: the watch saw %v, its client was told %v", i, got, want)
		}
	}
	for _, m := range all[1:] {
		left, err := m.CoreV1().Secrets("default").List(s.ctx, metav1.ListOptions{})
		if s.check(err); len(left.Items) > 0 {
			t.Errorf("%d objects are back", len(left.Items))
		}
	}
}

// writer changes one object.
type writer struct {
	ctx    context.Context
	object *corev1.Secret
	unsure bool // the last try may have taken effect, so that this one finds its work done
}

func (w *writer) write(api typedcorev1.SecretInterface, kind watch.EventType) (version string, err error) {
	var now *corev1.Secret
	switch kind {
	case watch.Added:
		now, err = api.Create(w.ctx, w.object, metav1.CreateOptions{})
	case watch.Modified:
		w.object.Data = map[string][]byte{"changed": []byte("yes")}
		now, err = api.Update(w.ctx, w.object, metav1.UpdateOptions{})
	case watch.Deleted:
		if err = api.Delete(w.ctx, w.object.Name, metav1.DeleteOptions{}); w.unsure && apierrors.IsNotFound(err) {
			err = nil
		}
		return "", err
	}
	if w.unsure && (apierrors.IsAlreadyExists(err) || apierrors.IsConflict(err)) {
		now, err = api.Get(w.ctx, w.object.Name, metav1.GetOptions{})
	}
	if err != nil {
		return "", err
	}
	w.object = now
	return now.ResourceVersion, nil
}

// follow watches count events after a version. If the watch breaks, it resumes from its last event
// at the next master.
func (s *site) follow(masters []*master, version string, count int) (map[string][]change, error) {
	seen := map[string][]change{}
	for turn := 0; s.ctx.Err() == nil; turn++ {
		w, err := masters[turn%len(masters)].CoreV1().Secrets("default").Watch(s.ctx, metav1.ListOptions{ResourceVersion: version})
		if err != nil {
			continue
		}
		defer w.Stop()
		for e := range w.ResultChan() {
			secret, ok := e.Object.(*corev1.Secret)
			if !ok {
				if err := apierrors.FromObject(e.Object); apierrors.IsResourceExpired(err) {
					return nil, err
				}
				break
			}
			if order, _ := resourceversion.CompareResourceVersion(secret.ResourceVersion, version); order <= 0 {
				return nil, fmt.Errorf("the watch saw version %s after %s", secret.ResourceVersion, version)
			}
			version = secret.ResourceVersion
			seen[secret.Name] = append(seen[secret.Name], change{e.Type, version})
			if count--; count == 0 {
				return seen, nil
			}
		}
	}
	return nil, fmt.Errorf("the watch lacks %d events after version %s", count, version)
}

package hollow

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/wait"
)

const maxEventSize = 8 << 20

// relisted tells a handler that all objects follow again. A Bookmark marks their end.
const relisted watch.EventType = "RELISTED"

var codec = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

func encode(obj runtime.Object) ([]byte, error) {
	kinds, _, err := scheme.Scheme.ObjectKinds(obj)
	if err != nil {
		return nil, err
	}
	obj.GetObjectKind().SetGroupVersionKind(kinds[0])
	return runtime.Encode(codec, obj)
}

// handler takes one event. After an error, the watch starts again with all objects.
type handler func(watch.EventType, runtime.Object) error

// target is what a watch asks for.
type target struct {
	as                   role
	path, fields, labels string
}

// follow keeps up a watch in the background, as an informer does. Informers would cache every
// Service once per node; this keeps nothing, and without a handler it does not even decode.
func (n *node) follow(ctx context.Context, t target, handle handler) {
	n.watches.Go(func() {
		var last []byte // the object of the last event after the initial ones
		backoff := wait.Backoff{First: time.Second, Max: 30 * time.Second}
		for ; ctx.Err() == nil; backoff.Wait(ctx) {
			body, err := n.open(ctx, t, last)
			if err == nil {
				last, err = read(body, last, handle)
				body.Close()
			} else if apierrors.IsResourceExpired(err) || apierrors.IsGone(err) {
				last = nil
			}
			if err == nil || ctx.Err() != nil {
				backoff.Reset()
			} else {
				n.log.warn(n.name, fmt.Errorf("watch %s: %w", t.path, err))
			}
		}
	})
}

func (n *node) open(ctx context.Context, t target, last []byte) (body io.ReadCloser, err error) {
	n.opening <- struct{}{}
	defer func() { <-n.opening }()
	err = n.use(t.as, func(c rest.Interface) error {
		r := c.Get().AbsPath(t.path).Param("watch", "true").Param("allowWatchBookmarks", "true").Param("fieldSelector", t.fields).
			Param("labelSelector", t.labels).Param("timeoutSeconds", fmt.Sprint(300+rand.N(300)))
		if last == nil {
			r.Param("sendInitialEvents", "true").Param("resourceVersionMatch", string(metav1.ResourceVersionMatchNotOlderThan))
		} else if obj, err := runtime.Decode(codec, last); err == nil {
			r.Param("resourceVersion", obj.(metav1.Object).GetResourceVersion())
		} else {
			return err
		}
		body, err = r.Stream(ctx)
		return err
	})
	return body, err
}

// read handles the events of one response. It returns the object to resume from, or nil to relist.
func read(body io.Reader, last []byte, handle handler) ([]byte, error) {
	if last == nil && handle != nil {
		if err := handle(relisted, nil); err != nil {
			return nil, err
		}
	}
	for frame := make([]byte, 4); ; {
		if _, err := io.ReadFull(body, frame[:4]); errors.Is(err, io.EOF) {
			return last, nil
		} else if err != nil {
			return last, err
		}
		size := int(binary.BigEndian.Uint32(frame[:4]))
		if size > maxEventSize {
			return nil, fmt.Errorf("an event has %d bytes", size)
		}
		frame = slices.Grow(frame[:0], size)[:size]
		if _, err := io.ReadFull(body, frame); err != nil {
			return last, err
		}
		var event metav1.WatchEvent
		if err := event.Unmarshal(frame); err != nil {
			return nil, err
		}
		if kind := watch.EventType(event.Type); handle != nil || kind == watch.Error {
			obj, err := runtime.Decode(codec, event.Object.Raw)
			if err == nil && kind == watch.Error {
				err = apierrors.FromObject(obj)
			} else if err == nil {
				err = handle(kind, obj)
			}
			if err != nil {
				return nil, err
			}
		}
		if last != nil || event.Type == string(watch.Bookmark) {
			last = event.Object.Raw
		}
	}
}

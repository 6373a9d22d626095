package hollow

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

// tokenInterval is 80 % of the lifetime of a pod's usual token.
const tokenInterval = 48 * time.Minute

// pods are those of one node.
type pods struct {
	*node
	mu      sync.Mutex // guards the fields below
	running map[types.UID]*pod
	sources map[source]*sourceWatch
	nextIP  int
}

type pod struct {
	namespace, name, account string
	address                  string
	sources                  []source
	tokenDue                 time.Time // zero: it needs none
	listed                   bool      // it has been seen since the last relist
}

// source is a ConfigMap or Secret that a pod uses.
type source struct{ resource, namespace, name string }

type sourceWatch struct {
	users int
	stop  context.CancelFunc
}

func newPods(n *node) *pods {
	return &pods{node: n, running: map[types.UID]*pod{}, sources: map[source]*sourceWatch{}}
}

func (p *pods) changed(ctx context.Context, event watch.EventType, obj runtime.Object) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch object, _ := obj.(*corev1.Pod); {
	case event == relisted || event == watch.Bookmark:
		for uid, running := range p.running {
			if event == relisted {
				running.listed = false
			} else if !running.listed {
				p.forget(uid)
			}
		}
	case event == watch.Deleted:
		p.forget(object.UID)
	case object.DeletionTimestamp != nil:
		err = p.stop(ctx, object)
	case object.Status.Phase != corev1.PodSucceeded && object.Status.Phase != corev1.PodFailed:
		err = p.start(ctx, object)
	}
	// These mean that the pod has gone or been replaced, which an event will tell.
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) || apierrors.IsInvalid(err) {
		return nil
	}
	return err
}

func podPath(p *corev1.Pod) string { return "/api/v1/namespaces/" + p.Namespace + "/pods/" + p.Name }

func (p *pods) start(ctx context.Context, object *corev1.Pod) error {
	running := p.running[object.UID]
	if running == nil {
		running = p.admit(ctx, object)
	} else if running.listed && object.Status.Phase == corev1.PodPending {
		return nil // the echo of the first status
	}
	running.listed = true
	if condition.PodReady(object) {
		return nil
	}
	if object.Status.Phase == corev1.PodPending {
		if err := p.patchStatus(ctx, podPath(object), object.UID, status(object, corev1.PodPending, "")); err != nil {
			return err
		}
		if !running.tokenDue.IsZero() {
			if err := p.requestToken(ctx, object.UID, running); err != nil {
				return err
			}
		}
		p.record(ctx, object, "Pulled", "Created", "Started")
	}
	return p.patchStatus(ctx, podPath(object), object.UID, status(object, corev1.PodRunning, running.address))
}

func (p *pods) stop(ctx context.Context, object *corev1.Pod) error {
	if running := p.running[object.UID]; running != nil {
		p.forget(object.UID)
		p.record(ctx, object, "Killing")
		return p.patchStatus(ctx, podPath(object), object.UID, status(object, corev1.PodSucceeded, running.address))
	}
	if grace := object.DeletionGracePeriodSeconds; grace != nil && *grace == 0 {
		return nil // It waits for finalizers.
	}
	return p.send(ctx, "DELETE", podPath(object), &metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: &metav1.Preconditions{UID: &object.UID}}, nil)
}

func (p *pods) admit(ctx context.Context, object *corev1.Pod) *pod {
	running := &pod{namespace: object.Namespace, name: object.Name, account: object.Spec.ServiceAccountName, address: object.Status.PodIP}
	if running.address == "" {
		running.address = p.freeAddress()
	}
	var hasToken bool
	if running.sources, hasToken = needs(object); hasToken {
		running.tokenDue = time.Now().Add(tokenInterval)
	}
	for _, s := range running.sources {
		if p.sources[s] == nil {
			ctx, stop := context.WithCancel(ctx)
			p.sources[s] = &sourceWatch{stop: stop}
			p.follow(ctx, target{path: "/api/v1/namespaces/" + s.namespace + "/" + s.resource, fields: "metadata.name=" + s.name}, nil)
		}
		p.sources[s].users++
	}
	p.running[object.UID] = running
	return running
}

func (p *pods) forget(uid types.UID) {
	if running := p.running[uid]; running != nil {
		for _, s := range running.sources {
			if p.sources[s].users--; p.sources[s].users == 0 {
				p.sources[s].stop()
				delete(p.sources, s)
			}
		}
		delete(p.running, uid)
	}
}

// freeAddress returns one of the node's 1,024 addresses in 240.0.0.0/4, which is routed nowhere.
func (p *pods) freeAddress() (address string) {
	used := map[string]bool{}
	for _, running := range p.running {
		used[running.address] = true
	}
	for range 1 << 10 {
		p.nextIP = (p.nextIP + 1) % (1 << 10)
		n := p.index<<10 | p.nextIP
		if address = netip.AddrFrom4([4]byte{240 | byte(n>>24), byte(n >> 16), byte(n >> 8), byte(n)}).String(); !used[address] {
			break
		}
	}
	return address
}

func (p *pods) requestToken(ctx context.Context, uid types.UID, running *pod) error {
	running.tokenDue = time.Now().Add(tokenInterval)
	return p.send(ctx, "POST", "/api/v1/namespaces/"+running.namespace+"/serviceaccounts/"+running.account+"/token", &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: running.name, UID: uid}},
	}, nil)
}

func (p *pods) renewTokens(ctx context.Context) (err error) {
	if !p.mu.TryLock() {
		return nil // A slow pod must not delay the Lease.
	}
	defer p.mu.Unlock()
	for uid, running := range p.running {
		if !running.tokenDue.IsZero() && time.Now().After(running.tokenDue) {
			err = errors.Join(err, p.requestToken(ctx, uid, running))
		}
	}
	return err
}

// record writes an event of each reason for each container. As on a real node, events may be lost.
func (p *pods) record(ctx context.Context, object *corev1.Pod, reasons ...string) {
	for i, c := range object.Spec.Containers {
		for j, reason := range reasons {
			now := metav1.Now()
			err := p.send(ctx, "POST", "/api/v1/namespaces/"+object.Namespace+"/events", &corev1.Event{
				ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s.%x%d%d", object.UID, now.UnixNano(), i, j)},
				InvolvedObject: corev1.ObjectReference{
					APIVersion: "v1", Kind: "Pod", Namespace: object.Namespace, Name: object.Name, UID: object.UID, FieldPath: "spec.containers{" + c.Name + "}",
				},
				Type: corev1.EventTypeNormal, Reason: reason, Message: reason + " hollow container " + c.Name,
				Source: corev1.EventSource{Component: "kubelet", Host: p.name}, FirstTimestamp: now, LastTimestamp: now, Count: 1,
			}, nil)
			if err != nil && ctx.Err() == nil && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
				p.log.warn(p.name, err)
			}
		}
	}
}

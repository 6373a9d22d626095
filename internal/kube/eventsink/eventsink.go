// Package eventsink sends the Events of a component to the API server.
package eventsink

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
)

// timeout bounds one request. Events are sent one at a time, so a request that hangs blocks all others.
const timeout = 30 * time.Second

// RepeatInterval is how often to record a lasting problem again, so that its Event neither expires nor
// looks outdated. A broadcaster drops more frequent ones in the long run.
const RepeatInterval = 5 * time.Minute

// Start returns a broadcaster that sends Events until ctx ends.
func Start(ctx context.Context, client kubernetes.Interface) record.EventBroadcaster {
	b := record.NewBroadcaster(record.WithContext(ctx))
	b.StartRecordingToSink(sink{ctx, client.CoreV1().Events("")})
	return b
}

// sink replaces that of client-go, whose requests have no deadline and cannot be canceled.
type sink struct {
	ctx    context.Context
	events typedcorev1.EventInterface
}

func (s sink) Create(e *corev1.Event) (*corev1.Event, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return s.events.CreateWithEventNamespaceWithContext(ctx, e)
}

func (s sink) Update(e *corev1.Event) (*corev1.Event, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return s.events.UpdateWithEventNamespaceWithContext(ctx, e)
}

func (s sink) Patch(e *corev1.Event, patch []byte) (*corev1.Event, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return s.events.PatchWithEventNamespaceWithContext(ctx, e, patch)
}

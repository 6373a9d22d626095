package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

const (
	workers = 4
	// recheck is how often a volume is checked while it is being attached or detached. That ends
	// the waits for an unmount and for a silent attacher.
	recheck = 20 * time.Second
	// repeatWarning is how often an unchanged event is repeated. More would use up the pod's budget of
	// events, and the next cause would be dropped.
	repeatWarning = 10 * time.Minute
)

// Controller attaches and detaches volumes. It reconciles one volume on all nodes at a time.
type Controller struct {
	reconcile.Config
	caches caches
	loop   *reconcile.Loop[volume]
	// memos maps an unsettled volume to its memo. Only the worker that has the volume uses its entry.
	memos sync.Map
}

// memo is what the controller remembers of a volume from one reconciliation to the next.
type memo struct {
	unneededSince map[string]time.Time  // by node where it is attached without a pod
	warnings      map[warning]time.Time // when each was last recorded
}

type warning struct {
	pod     types.UID
	message string
}

// New registers the controller with the informers.
func New(cfg reconcile.Config) (*Controller, error) {
	caches, err := newCaches(cfg)
	if err != nil {
		return nil, err
	}
	c := &Controller{Config: cfg, caches: caches}
	c.loop = reconcile.NewLoop(cfg, "attachdetach", workers, c.reconcile)
	return c, caches.watch(c.loop)
}

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context) error { return c.loop.Run(ctx) }

func (c *Controller) reconcile(ctx context.Context, v volume) (err error) {
	now := time.Now()
	entry, _ := c.memos.LoadAndDelete(v)
	before, _ := entry.(memo)
	after := memo{map[string]time.Time{}, map[warning]time.Time{}}
	states := c.caches.states(v)
	for _, s := range states {
		if !s.settled() {
			c.memos.Store(v, after)
			c.loop.AddAfter(v, recheck)
		}
		if len(s.pods) == 0 {
			after.unneededSince[s.nodeName] = cmp.Or(before.unneededSince[s.nodeName], now)
			s.unneeded = now.Sub(after.unneededSince[s.nodeName])
		}
		if next := plan(s); next != none {
			if failed := c.act(ctx, s, next); failed != nil {
				err = errors.Join(err, fmt.Errorf("node %s: %w", s.nodeName, failed))
			}
			continue
		}
		for _, p := range s.pods {
			w := warning{p.UID, obstacle(s, states, p.Namespace, now)}
			if after.warnings[w] = before.warnings[w]; w.message != "" && now.Sub(before.warnings[w]) >= repeatWarning {
				c.Recorder.Event(p, corev1.EventTypeWarning, "FailedAttachVolume", w.message)
				after.warnings[w] = now
			}
		}
	}
	return err
}

// act carries out an action if the server's objects call for it too. A stale node could lack a
// mount, and a stale list of attachments the one that was just created for another node.
func (c *Controller) act(ctx context.Context, cached state, next action) error {
	s, err := c.refresh(ctx, cached, next == attach)
	if err != nil {
		return err
	}
	if plan(s) != next {
		return reconcile.ErrStale
	}
	switch next {
	case attach:
		return c.attach(ctx, s)
	case detach:
		return c.detach(ctx, s)
	}
	if err := c.setAttached(ctx, s, next == report); err != nil {
		return fmt.Errorf("update volumesAttached: %w", err)
	}
	if next == report {
		for _, p := range s.pods {
			c.Recorder.Eventf(p, corev1.EventTypeNormal, "SuccessfulAttachVolume", "AttachVolume.Attach succeeded for volume %q", s.source.Name)
		}
	}
	return nil
}

// refresh reads the node and its attachment from the server, and the other attachments if asked to.
func (c *Controller) refresh(ctx context.Context, s state, elsewhere bool) (_ state, err error) {
	if s.node, err = orNil(c.Client.CoreV1().Nodes().Get(ctx, s.nodeName, metav1.GetOptions{})); err != nil {
		return s, fmt.Errorf("get the node: %w", err)
	}
	api := c.Client.StorageV1().VolumeAttachments()
	if !elsewhere {
		if s.attachment, err = orNil(api.Get(ctx, s.volume.attachmentName(s.nodeName), metav1.GetOptions{})); err != nil {
			return s, fmt.Errorf("get the attachment: %w", err)
		}
		return s, nil
	}
	list, err := api.List(ctx, metav1.ListOptions{})
	if err != nil {
		return s, fmt.Errorf("list attachments: %w", err)
	}
	var own []*storagev1.VolumeAttachment
	for i := range list.Items {
		if s.volume.owns(&list.Items[i]) {
			own = append(own, &list.Items[i])
		}
	}
	return s.withAttachments(own), nil
}

func orNil[T any](obj *T, err error) (*T, error) {
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return obj, err
}

func (c *Controller) attach(ctx context.Context, s state) error {
	_, err := c.Client.StorageV1().VolumeAttachments().Create(ctx, &storagev1.VolumeAttachment{
		ObjectMeta: metav1.ObjectMeta{Name: s.volume.attachmentName(s.nodeName)},
		Spec: storagev1.VolumeAttachmentSpec{
			Attacher: s.volume.driver, NodeName: s.nodeName,
			Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &s.source.Name},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		for _, p := range s.pods {
			c.Recorder.Eventf(p, corev1.EventTypeWarning, "FailedAttachVolume", "Cannot create the VolumeAttachment for volume %q: %v", s.source.Name, err)
		}
		return fmt.Errorf("create the attachment: %w", err)
	}
	return nil
}

func (c *Controller) detach(ctx context.Context, s state) error {
	options := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &s.attachment.UID}}
	if err := c.Client.StorageV1().VolumeAttachments().Delete(ctx, s.attachment.Name, options); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete the attachment: %w", err)
	}
	if s.mayBeMounted() {
		c.Logger.Warn("detaching a volume that its node has not unmounted", "volume", s.volume.uniqueName(), "node", s.nodeName, "outOfService", outOfService(s.node))
	}
	return nil
}

// setAttached adds the volume to the node's volumesAttached or removes it, unless the node has changed.
func (c *Controller) setAttached(ctx context.Context, s state, attached bool) error {
	name := s.volume.uniqueName()
	list := slices.DeleteFunc(slices.Clone(s.node.Status.VolumesAttached), func(a corev1.AttachedVolume) bool { return a.Name == name })
	if attached {
		list = append(list, corev1.AttachedVolume{Name: name})
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": s.node.ResourceVersion},
		"status":   map[string]any{"volumesAttached": list},
	})
	if err != nil {
		return err
	}
	_, err = c.Client.CoreV1().Nodes().Patch(ctx, s.nodeName, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}

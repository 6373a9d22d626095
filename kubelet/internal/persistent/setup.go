package persistent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/kubelet/internal/csi"
	"github.com/xebec-io/xebec/kubelet/internal/fsgroup"
)

// chownTimeout bounds the application of an fsGroup. A retry skips the files that are done.
const chownTimeout = time.Hour

// SetUp mounts the pod's volumes in parallel, for a new sandbox. failed is called for each volume
// that fails as soon as it does, because another one may take minutes.
//
// A volume that is still mounted needs neither the API server nor its driver. One that an earlier
// kubelet set up without a mount is set up again, because the node may have rebooted.
func (m *Manager) SetUp(ctx context.Context, pod *corev1.Pod, failed func(error)) error {
	return m.setUpAll(ctx, pod, failed, func(v *volume) bool { return v.intact() && (v.MountPoint || v.fresh) })
}

// Ensure is SetUp for a container that starts in a running sandbox, which rules out a reboot.
func (m *Manager) Ensure(ctx context.Context, pod *corev1.Pod, failed func(error)) error {
	return m.setUpAll(ctx, pod, failed, (*volume).intact)
}

func (m *Manager) setUpAll(ctx context.Context, pod *corev1.Pod, failed func(error), done func(*volume) bool) error {
	list := requests(pod)
	if len(list) == 0 {
		return nil
	}
	p := m.pod(pod.UID)
	m.setFailing(p, true)
	var g component.Group
	errs := make([]error, len(list))
	for i, r := range list {
		if v, ok := m.lookUp(pod.UID, r.names[0]); ok && len(v.Names) == len(r.names) && done(&v) {
			continue
		}
		g.Go(func() error {
			if err := m.setUp(ctx, pod, r); err != nil {
				if errs[i] = fmt.Errorf("volume %q: %w", r.names[0], err); ctx.Err() == nil {
					failed(errs[i])
				}
			}
			return nil
		})
	}
	err := errors.Join(g.Wait(), errors.Join(errs...))
	m.setFailing(p, err != nil)
	return err
}

func (m *Manager) setUp(ctx context.Context, pod *corev1.Pod, r *request) error {
	v, claim, err := m.resolve(ctx, pod, r)
	if err != nil {
		return err
	}
	err = m.await(ctx, m.cfg.Patience, func() (bool, error) {
		inspected := *v // The call may outlive this function.
		err := m.call(ctx, "inspect "+string(v.Pod)+" "+v.Names[0], func(ctx context.Context) error {
			return m.backend(&inspected).inspect(ctx, pod, &inspected)
		})
		if err != nil {
			return errors.Is(err, csi.ErrNotRegistered) || status.Code(err) == codes.Unavailable, err
		}
		*v = inspected
		return false, nil
	})
	if err != nil {
		return err
	}
	if err := m.await(ctx, m.cfg.Patience, func() (bool, error) { return true, m.reserve(v) }); err != nil {
		return err
	}
	if v.Attachable {
		if err := m.awaitAttachment(ctx, v); err != nil {
			return err
		}
	}

	t, err := m.locks.take(ctx, v.ID, m.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer t.end()
	if err := m.stageAndPublish(ctx, t, pod, v); err != nil {
		return err
	}
	if v.Chown {
		if err := m.chown(ctx, t, pod, v); err != nil {
			return err
		}
	}
	if size, ok := m.pendingSize(ctx, v, claim); ok {
		if err := m.expand(ctx, t, pod, v, claim, size); err != nil {
			return err
		}
	} else if claim != nil && nodesTurn(&claim.Status) && (v.ReadOnly || !v.Expandable) {
		m.cfg.Event(claim, corev1.EventTypeWarning, "FileSystemResizeFailed",
			fmt.Sprintf("Pod %s cannot finish the expansion: it mounts the volume read-only, or the driver cannot expand on a node", pod.Name))
	}
	mountPoint := v.Spec.HostPath == nil && mounted(v.Target)
	m.update(v, func(p *progress) { p.Ready, p.MountPoint, p.fresh, p.published = true, mountPoint, true, time.Now() })
	return m.save(v.Pod)
}

// reserve adds the volume to its pod, or replaces it and keeps what an earlier attempt has done.
func (m *Manager) reserve(v *volume) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(v.Spec.AccessModes, corev1.ReadWriteOncePod) &&
		m.findLocked(func(other *volume) bool { return other.Pod != v.Pod && other.Claim != "" && other.Name == v.Name }) != nil {
		return errors.New("volume uses the ReadWriteOncePod access mode and is already in use by another pod")
	}
	p := m.pods[v.Pod]
	for i := range p.volumes {
		old := &p.volumes[i]
		switch same := slices.Contains(v.Names, old.Names[0]) || old.Recovered && old.Target == v.Target; {
		case same && (old.Target != v.Target || old.ID != v.ID):
			return fmt.Errorf("claim %s was bound to another volume when the pod started: delete the pod", v.Claim)
		case same:
			v.Staged, v.Published = old.Staged, old.Published
			if old.Staged {
				v.Staging = old.Staging
			}
			*old = *v
			return nil
		case old.Target == v.Target && v.Spec.HostPath == nil:
			return fmt.Errorf("volume %q needs the same directory on the node: rename one of the two", old.Names[0])
		}
	}
	p.volumes = append(p.volumes, *v)
	return nil
}

func (m *Manager) stageAndPublish(ctx context.Context, t *turn, pod *corev1.Pod, v *volume) error {
	before, b := v.progress, m.backend(v)
	m.update(v, func(p *progress) { p.Staged, p.Published = v.Staging != "", true })
	// notDone takes back the calls that certainly had no effect. If that cannot be saved, they are
	// undone needlessly after a restart.
	notDone := func(stage bool) {
		m.update(v, func(p *progress) { p.Staged, p.Published = p.Staged && (before.Staged || !stage), before.Published })
		_ = m.save(v.Pod)
	}
	if err := m.save(v.Pod); err != nil {
		notDone(true)
		return fmt.Errorf("record the volume: %w", err)
	}
	call := *v // A call may outlive this function.
	staged := slices.ContainsFunc(m.sharing(v), func(other volume) bool { return other.Staging == v.Staging && other.fresh && other.intact() })
	if v.Staging != "" && !staged {
		if err := t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return b.stage(ctx, pod, &call) }); err != nil {
			notDone(!possiblyDone(err))
			return fmt.Errorf("MountVolume.MountDevice failed: %w", err)
		}
	}
	err := t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return b.publish(ctx, pod, &call) })
	if err != nil && !possiblyDone(err) {
		notDone(false)
	}
	return err
}

// sharing returns the other uses of the same volume on this node.
func (m *Manager) sharing(v *volume) []volume {
	return m.find(func(other *volume) bool {
		return other.ID == v.ID && (other.Pod != v.Pod || other.Names[0] != v.Names[0])
	})
}

// chown applies the pod's fsGroup. As upstream, it lets the pod start even if some files cannot be
// changed, for example on an NFS export with root_squash.
func (m *Manager) chown(ctx context.Context, t *turn, pod *corev1.Pod, v *volume) error {
	s, dir := pod.Spec.SecurityContext, v.Target
	// Upstream's local volumes keep the group of the first pod, while CSI volumes get that of the last.
	shared := v.Spec.Local != nil && slices.ContainsFunc(m.sharing(v), func(other volume) bool { return other.intact() })
	onMismatch := ptr.Deref(s.FSGroupChangePolicy, "") == corev1.FSGroupChangeOnRootMismatch
	return t.do(ctx, chownTimeout, func(call context.Context) error {
		if (shared || onMismatch) && fsgroup.Matches(dir, *s.FSGroup) {
			return nil
		}
		if shared {
			m.cfg.Event(pod, corev1.EventTypeWarning, "AlreadyMountedVolume",
				fmt.Sprintf("The requested fsGroup %d is not applied to volume %s, because another pod uses it", *s.FSGroup, v.Name))
			return nil
		}
		call, cancel := context.WithCancel(call)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		defer time.AfterFunc(30*time.Second, func() {
			m.cfg.Event(pod, corev1.EventTypeWarning, "VolumePermissionChangeInProgress",
				fmt.Sprintf("Applying the fsGroup to volume %s takes long: consider fsGroupChangePolicy OnRootMismatch", v.Name))
		}).Stop()
		if err := fsgroup.Apply(call, dir, *s.FSGroup); err != nil && call.Err() == nil {
			m.cfg.Event(pod, corev1.EventTypeWarning, "VolumePermissionChangeFailed",
				fmt.Sprintf("The fsGroup was not applied to all files of volume %s: %v", v.Name, err))
		}
		return call.Err()
	})
}

// fsGroup returns the pod's fsGroup, or nil.
func fsGroup(pod *corev1.Pod) *int64 {
	if pod.Spec.SecurityContext == nil {
		return nil
	}
	return pod.Spec.SecurityContext.FSGroup
}

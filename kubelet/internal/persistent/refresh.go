package persistent

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/kubelet/internal/csi"
)

const (
	// RefreshInterval is how often Refresh should be called. A node may not watch claims.
	RefreshInterval = 10 * time.Second
	// republishInterval matches upstream's period for syncing a pod.
	republishInterval = time.Minute
)

// Refresh expands a mounted volume if its claim asks for that, and publishes it again if its driver
// does. Errors are reported as events.
func (m *Manager) Refresh(ctx context.Context, pod *corev1.Pod, name string) {
	v, ok := m.lookUp(pod.UID, name)
	if !ok || !v.Ready || v.Names[0] != name {
		return
	}
	if err := m.republish(ctx, pod, &v); err != nil && ctx.Err() == nil {
		m.cfg.Event(pod, corev1.EventTypeWarning, "FailedMount", fmt.Sprintf("MountVolume.SetUp failed for volume %q: %v", name, err))
	}
	if !v.Expandable || v.ReadOnly {
		return
	}
	call, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	claim, err := m.cfg.Client.CoreV1().PersistentVolumeClaims(v.Namespace).Get(call, v.Claim, metav1.GetOptions{})
	if err != nil || claim.Spec.VolumeName != v.Name {
		return // The volume works without its claim.
	}
	if size, ok := m.pendingSize(ctx, &v, claim); ok {
		err := m.whileMounted(ctx, &v, func(t *turn) error { return m.expand(ctx, t, pod, &v, claim, size) })
		if err != nil && ctx.Err() == nil {
			m.cfg.Event(pod, corev1.EventTypeWarning, "VolumeResizeFailed", fmt.Sprintf("volume %q: %v", name, err))
		}
	}
}

// republish lets a driver renew a volume's content, with new tokens if the old ones expire soon.
func (m *Manager) republish(ctx context.Context, pod *corev1.Pod, v *volume) error {
	if v.Spec.CSI == nil || v.block() || time.Since(v.published) < republishInterval {
		return nil
	}
	now := time.Now()
	m.update(v, func(p *progress) { p.published = now })
	driver, err := m.cfg.Drivers.Spec(ctx, v.Spec.CSI.Driver)
	if err != nil || !ptr.Deref(driver.RequiresRepublish, false) {
		return nil // Without the API server, the driver would get neither secrets nor tokens.
	}
	err = m.whileMounted(ctx, v, func(t *turn) error {
		call := *v // The call may outlive this function.
		return t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return m.backend(&call).publish(ctx, pod, &call) })
	})
	if errors.Is(err, csi.ErrNotRegistered) { // The kubelet or the driver is restarting.
		m.update(v, func(p *progress) { p.published = time.Time{} })
		return nil
	}
	return err
}

// whileMounted takes the volume's lock, and calls f with v up to date if it is still mounted then.
func (m *Manager) whileMounted(ctx context.Context, v *volume, f func(*turn) error) error {
	t, err := m.locks.take(ctx, v.ID, m.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer t.end()
	current, ok := m.lookUp(v.Pod, v.Names[0])
	if !ok || !current.intact() {
		return nil
	}
	*v = current
	return f(t)
}

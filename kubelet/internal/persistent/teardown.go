package persistent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/linux/mount"
)

// TearDown unpublishes a pod's volumes in parallel, and unstages those that no other pod uses. The
// pod's containers must have stopped. Once it has succeeded, the pod's directory holds nothing of
// these volumes, and can be removed.
//
// It writes no file, so it works on a full disk. After a crash it starts over.
func (m *Manager) TearDown(ctx context.Context, uid types.UID) error {
	p := m.pod(uid)
	m.setFailing(p, true)
	volumes := m.find(func(v *volume) bool { return v.Pod == uid })
	errs := make([]error, len(volumes))
	var g component.Group
	for i := range volumes {
		g.Go(func() error {
			if err := m.tearDown(ctx, p, &volumes[i]); err != nil {
				errs[i] = fmt.Errorf("volume %q: %w", volumes[i].Names[0], err)
			}
			return nil
		})
	}
	if err := errors.Join(g.Wait(), errors.Join(errs...)); err != nil {
		return err
	}
	if err := m.call(ctx, "sweep "+string(uid), func(context.Context) error { return m.sweep(uid) }); err != nil {
		return err
	}
	if err := m.save(uid); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pods, uid)
	return nil
}

func (m *Manager) tearDown(ctx context.Context, p *podState, v *volume) error {
	m.update(v, func(p *progress) { p.Ready = false })
	t, err := m.locks.take(ctx, v.ID, m.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer t.end()
	b, call := m.backend(v), *v // A call may outlive this function.
	if err := t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return b.unpublish(ctx, &call) }); err != nil {
		return err
	}
	m.update(v, func(p *progress) { p.Published = false })
	// The last one of the pods that may have staged the volume unstages it.
	if v.Staged && !slices.ContainsFunc(m.sharing(v), func(other volume) bool { return other.Staged && other.Staging == v.Staging }) {
		if err := t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return b.unstage(ctx, &call) }); err != nil {
			return err
		}
	}
	m.mu.Lock()
	p.volumes = slices.DeleteFunc(p.volumes, func(other volume) bool { return other.Names[0] == v.Names[0] })
	m.mu.Unlock()
	if v.Attachable {
		m.cfg.ReportInUse()
	}
	// Another pod may wait for a ReadWriteOncePod volume.
	if slices.Contains(v.Spec.AccessModes, corev1.ReadWriteOncePod) {
		m.Changed()
	}
	return nil
}

// sweep removes the directories of this package from a pod's directory. They are empty unless the
// record of a volume was lost, or a mount appeared long after its call had timed out.
func (m *Manager) sweep(uid types.UID) error {
	for _, typeDir := range []string{csiDir, localDir, nfsDir} {
		dir := filepath.Join(m.cfg.PodsDir, string(uid), "volumes", typeDir)
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && len(entries) > 0 {
			err = mount.Detach(dir)
		}
		for _, e := range entries {
			if path := filepath.Join(dir, e.Name()); typeDir == csiDir {
				err = errors.Join(err, removeCSIDir(filepath.Join(path, "mount")))
			} else {
				err = errors.Join(err, removeEmpty(path))
			}
		}
		if err != nil {
			return err
		}
		if err := removeEmpty(dir); err != nil {
			return err
		}
	}
	return nil
}

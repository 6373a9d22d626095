package persistent

import (
	"encoding/json"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"
)

// recoverCSI finds the CSI file systems of a pod whose record is damaged, so that their drivers can
// still unmount them. Other mounts need no driver, and sweep removes them. The next setup of the pod
// replaces the result.
func (m *Manager) recoverCSI(uid types.UID) (found []volume) {
	dir := filepath.Join(m.cfg.PodsDir, string(uid), "volumes", csiDir)
	entries, _ := os.ReadDir(dir) // The pod may have no such volume.
	for _, e := range entries {
		var data struct{ DriverName, VolumeHandle, VolumeLifecycleMode string }
		text, err := os.ReadFile(filepath.Join(dir, e.Name(), volumeData))
		if err != nil || json.Unmarshal(text, &data) != nil {
			continue
		}
		// The name in the pod's spec is unknown. No volume has a "~" in its name.
		v := volume{Pod: uid, Names: []string{"~" + e.Name()}, Name: e.Name(), Recovered: true}
		v.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: data.DriverName, VolumeHandle: data.VolumeHandle}
		staging := csiBackend{m}.locate(&v)
		v.Published, v.Attachable = true, data.VolumeLifecycleMode == string(storagev1.VolumeLifecyclePersistent)
		if _, err := os.Lstat(filepath.Dir(staging)); err == nil {
			v.Staging, v.Staged = staging, true
		}
		found = append(found, v)
	}
	return found
}

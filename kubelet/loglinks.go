package kubelet

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// linkLog creates a symlink to a container's log. Log collectors parse the pod, namespace and
// container from the link's name.
func (k *Kubelet) linkLog(pod *corev1.Pod, container, id, log string) error {
	if k.LogLinkDir == "" {
		return nil
	}
	const maxName = 255 - len(".log")
	name := pod.Name + "_" + pod.Namespace + "_" + container + "-" + id
	return os.Symlink(log, filepath.Join(k.LogLinkDir, name[:min(len(name), maxName)]+".log"))
}

// pruneLogLinks removes this kubelet's symlinks whose log no longer exists. A log is briefly
// missing during rotation, so a link is kept if a rotated file with the same prefix exists.
func (k *Kubelet) pruneLogLinks() error {
	if k.LogLinkDir == "" {
		return nil
	}
	entries, err := os.ReadDir(k.LogLinkDir)
	for _, e := range entries {
		link := filepath.Join(k.LogLinkDir, e.Name())
		log, _ := os.Readlink(link)
		if !strings.HasPrefix(log, k.LogDir+"/") {
			continue
		}
		if files, _ := filepath.Glob(log + "*"); len(files) == 0 {
			err = errors.Join(err, os.Remove(link))
		}
	}
	return err
}

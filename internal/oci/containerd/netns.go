package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// StandardNetNSDir has the network namespaces of pods with Config.StandardNetNS. Other runtimes and
// `ip netns` use it too.
const StandardNetNSDir = "/var/run/netns"

// removeStandardNamespaces removes this runtime's namespaces from StandardNetNSDir. Their names are
// random, so only the sandboxes' records tell them from those of others. containerd has stopped, so
// it searches the bytes of its database, which works on a damaged one too. The brace ends the
// sandbox's configuration, and keeps a pod's annotation of the same name from matching.
func (r *Runtime) removeStandardNamespaces() error {
	paths, _ := filepath.Glob(filepath.Join(StandardNetNSDir, "cni-*"))
	if len(paths) == 0 {
		return nil
	}
	records, err := os.ReadFile(filepath.Join(r.Dir, "root", "io.containerd.metadata.v1.bolt", "meta.db"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, path := range paths {
		if bytes.Contains(records, []byte(`},"NetNSPath":"`+path+`"`)) {
			err = errors.Join(err, mount.RemoveAll(path))
		}
	}
	return err
}

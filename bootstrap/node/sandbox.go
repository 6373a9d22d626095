package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// SandboxRoot returns where the host finds the kubelet's directory of a node in a sandbox.
func SandboxRoot(dataDir string) string { return filepath.Join(dataDir, "kubelet") }

// SandboxLogs returns where the host finds the pod log directory of a node in a sandbox.
func SandboxLogs(dataDir string) string { return filepath.Join(SandboxRoot(dataDir), "logs") }

// mountStandardPaths makes the data directory appear at the standard paths in a sandbox of `xebec up`,
// which shares the host's file system but has its own mounts. Nothing changes on the host.
func mountStandardPaths(dataDir string) error {
	first, _ := os.Readlink("/proc/1/exe")
	if self, err := os.Executable(); err != nil || os.Getppid() != 1 || strings.TrimSuffix(first, " (deleted)") != self {
		return errors.New("--sandboxed is only for the nodes that `xebec up` starts")
	}
	root := SandboxRoot(dataDir)
	for at, source := range map[string]string{standardRoot: root, standardLogs: SandboxLogs(dataDir)} {
		if err := os.MkdirAll(source, 0o755); err != nil {
			return err
		}
		if err := mount.Graft(source, at, logLinkDir); err != nil {
			return fmt.Errorf("mount %s in the sandbox: %w", at, err)
		}
	}
	return nil
}

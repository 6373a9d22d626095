package containerd

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/internal/kube/runtimehandler"
)

// Handler is a container runtime that is installed on the host.
type Handler struct {
	Name    string
	Runtime string // path of the OCI runtime; empty if the shim needs none
	Shim    string // path of its own shim; empty if runc's drives it
}

// knownHandlers have the names of programs in place of paths.
var knownHandlers = []Handler{
	{Name: runtimehandler.Crun, Runtime: "crun"},
	{Name: runtimehandler.Kata, Shim: "containerd-shim-kata-v2"},
	{Name: runtimehandler.NVIDIA, Runtime: "nvidia-container-runtime"},
	{Name: runtimehandler.Runsc, Runtime: "runsc", Shim: "containerd-shim-runsc-v1"},
}

// HandlerDirs returns where runtimes are installed: in PATH, or where the installers of Kata and of
// NVIDIA's GPU Operator put them.
func HandlerDirs() []string {
	return append(filepath.SplitList(os.Getenv("PATH")), "/opt/kata/bin", "/usr/local/nvidia/toolkit")
}

// FindHandlers returns the known runtimes whose programs are all in dirs, and warns about those that
// cannot run a pod.
func FindHandlers(dirs []string, sysfs string, logger *slog.Logger) (found []Handler) {
	find := func(program string) string {
		for _, dir := range dirs {
			path := filepath.Join(dir, program)
			if _, err := exec.LookPath(path); err == nil && program != "" && filepath.IsAbs(path) && quotable(path) {
				return path
			}
		}
		return ""
	}
	for _, want := range knownHandlers {
		h := Handler{Name: want.Name, Runtime: find(want.Runtime), Shim: find(want.Shim)}
		switch {
		case h.Runtime == "" && h.Shim == "":
		case h.Runtime == "" && want.Runtime != "", h.Shim == "" && want.Shim != "":
			logger.Warn("a container runtime is incomplete and is not used; install both programs and restart the node", "runtime", want.Runtime, "shim", want.Shim)
		case h.Name == runtimehandler.Crun && !crunIsRecent(h.Runtime):
			logger.Warn("crun is too old or does not run, and is not used; replace it and restart the node", "path", h.Runtime, "need", oldestCrun)
		case h.Name == runtimehandler.Crun && hybridCgroups(sysfs):
			logger.Warn("crun is not used, because the host has controllers in both cgroup v1 and v2", "path", h.Runtime)
		default:
			found = append(found, h)
		}
	}
	return found
}

func handlerNamed(handlers []Handler, name string) (Handler, bool) {
	for _, h := range handlers {
		if h.Name == name {
			return h, true
		}
	}
	return Handler{}, false
}

// handlerConfig returns the section of config.toml for a handler.
func (r *Runtime) handlerConfig(h Handler) string {
	var settings, options string
	switch h.Name {
	case runtimehandler.Kata:
		// A privileged container would otherwise get the host's disks in its virtual machine.
		settings = fmt.Sprintf("runtime_type = 'io.containerd.kata.v2'\nruntime_path = '%s'\nprivileged_without_host_devices = true", h.Shim)
	case runtimehandler.Runsc:
		settings = fmt.Sprintf("runtime_type = 'io.containerd.runsc.v1'\nruntime_path = '%s'", h.Shim)
		options = fmt.Sprintf("TypeUrl = 'io.containerd.runsc.v1.options'\nConfigPath = '%s'", r.runscConfig())
	default:
		settings = fmt.Sprintf("runtime_type = 'io.containerd.runc.v2'\nruntime_path = '%s'", filepath.Join(r.Programs, programShim))
		options = fmt.Sprintf("BinaryName = '%s'\nRoot = '%s'\nSystemdCgroup = %t", h.Runtime, r.handlerState(h), r.SystemdCgroup)
	}
	table := "plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes." + h.Name
	text := fmt.Sprintf("\n[%s]\n%s\n", table, settings)
	if options != "" {
		text += fmt.Sprintf("\n[%s.options]\n%s\n", table, options)
	}
	return text
}

// handlerState is below containerd's own state, so that it too lasts for one boot.
func (r *Runtime) handlerState(h Handler) string {
	return filepath.Join(r.Dir, "state", "handlers", h.Name)
}

func (r *Runtime) runscConfig() string { return filepath.Join(r.Dir, "runsc.toml") }

// writeRunscConfig writes the options of gVisor's shim, which takes them from a file only.
func (r *Runtime) writeRunscConfig() error {
	h, found := handlerNamed(r.Handlers, runtimehandler.Runsc)
	if !found {
		return nil
	}
	return os.WriteFile(r.runscConfig(), fmt.Appendf(nil, "binary_name = '%s'\nroot = '%s'\n\n[runsc_config]\nsystemd-cgroup = '%t'\n",
		h.Runtime, r.handlerState(h), r.SystemdCgroup), 0o600)
}

// quotable reports whether text can be a literal string in TOML.
func quotable(text string) bool { return !strings.ContainsAny(text, "'\n") }

package containerd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/xebec-io/xebec/internal/kube/runtimehandler"
)

// oldestCrun is the first release that accepts the version of containerd's OCI specs. Older ones fail
// each container with "unknown version specified".
const oldestCrun = "1.14.3"

// describeCrun returns the output of `crun --version`, or "" if it fails.
func describeCrun(path string) string {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	// Even this creates crun's state directory, which a reset would leave behind.
	out, err := exec.CommandContext(ctx, path, "--root", "/", "--version").Output()
	if err != nil {
		return ""
	}
	return string(out)
}

func crunIsRecent(path string) bool {
	line, _, _ := strings.Cut(describeCrun(path), "\n")
	v, err := version.ParseGeneric(strings.TrimPrefix(line, "crun version "))
	return err == nil && v.AtLeast(version.MustParseGeneric(oldestCrun))
}

// hybridCgroups reports whether the host has controllers in both versions, which crun rejects.
func hybridCgroups(sysfs string) bool {
	controllers, _ := os.ReadFile(filepath.Join(sysfs, "fs/cgroup/unified/cgroup.controllers"))
	return len(bytes.TrimSpace(controllers)) > 0
}

// PreferCrun sets Default to crun, which starts a container with less CPU time, if it is among the
// handlers, works on this host and confines containers as runc does. Call it before Run.
func (r *Runtime) PreferCrun() {
	crun, found := handlerNamed(r.Handlers, runtimehandler.Crun)
	if !found {
		return
	}
	if err := cmp.Or(r.checkDefaultIsOpen(), checkCrun(describeCrun(crun.Runtime), "/sys")); err != nil {
		r.Logger.Info("crun is not chosen as the default container runtime", "path", crun.Runtime, "err", err)
		return
	}
	r.Logger.Info("crun is the default container runtime", "path", crun.Runtime)
	r.Default = crun.Name
}

// checkDefaultIsOpen fails if the operator has chosen a default, or has settings for runc that pods
// would lose.
func (r *Runtime) checkDefaultIsOpen() error {
	files, err := r.dropIns()
	for _, file := range files {
		settings, err := toml.DecodeFile(file, &map[string]any{})
		if err != nil {
			return err
		}
		for _, key := range settings.Keys() {
			if slices.Contains(key, "default_runtime_name") || slices.Contains(key, "runc") {
				return fmt.Errorf("the drop-in file %s sets %s", file, key)
			}
		}
	}
	return err
}

// checkCrun returns why crun cannot replace runc on this host.
func checkCrun(description, sysfs string) error {
	// In a container without privilege escalation, that profile is stacked on containerd's, which then
	// denies signals between the container's own processes (containers/crun#1385).
	if profiles, _ := os.ReadFile(filepath.Join(sysfs, "kernel/security/apparmor/profiles")); strings.Contains("\n"+string(profiles), "\ncrun (") {
		return errors.New("the host has an AppArmor profile for it, which blocks signals within containers")
	}
	// Distributions build it with all of these. A minimal build, such as conda-forge's, cannot even start
	// pods with a user namespace or a recursive read-only mount.
	for _, feature := range []string{"SECCOMP", "CAP", "APPARMOR", "SELINUX", "EBPF", "SYSTEMD"} {
		if !slices.Contains(strings.Fields(description), "+"+feature) {
			return fmt.Errorf("it was built without %s", feature)
		}
	}
	return nil
}

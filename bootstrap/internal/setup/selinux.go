package setup

import (
	"context"
	"fmt"
	"io"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/linux/selinux"
)

// selinuxPhases make a new node confine its containers. A host that is set up already stays as it is,
// because its pods may depend on being unconfined.
func (s *setup) selinuxPhases() []phase.Phase {
	r := s.record
	if r.Completed || !r.Node || r.RuntimeEndpoint != "" || !selinux.HasContainerPolicy() {
		return nil
	}
	return []phase.Phase{{Name: "load the SELinux module", Run: func(ctx context.Context) error {
		r.SELinuxModule = true
		if err := r.Write(s.Dir); err != nil {
			return err
		}
		if err := selinux.InstallModule(ctx); err != nil {
			fmt.Fprintf(s.progress, "\nwarning: SELinux will not confine containers: %v\n", err)
		}
		return ctx.Err()
	}}}
}

// removeSELinuxModule only warns, because the module is harmless without a node.
func removeSELinuxModule(ctx context.Context, warnings io.Writer) {
	if err := selinux.RemoveModule(ctx); err != nil {
		fmt.Fprintln(warnings, "warning: the SELinux module xebec stays:", err)
	}
}

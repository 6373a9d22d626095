//go:build linux && !client

package host

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/machine"
)

// Sandbox is a host made of namespaces. It runs one role, and a running sandbox is left as it is.
type Sandbox struct {
	Machine    machine.Config // without Init
	Program    string
	Advertised dualstack.Addresses // those of the machine's addresses that the cluster uses

	logOffset int64
}

// Name implements Host.
func (s *Sandbox) Name() string { return s.Machine.Name }

// Addresses implements Host.
func (s *Sandbox) Addresses() dualstack.Addresses { return s.Advertised }

// DataDir implements Host.
func (s *Sandbox) DataDir(Role) string { return filepath.Join(s.Machine.Dir, "data") }

// CertDir implements Host.
func (s *Sandbox) CertDir(Role) string { return filepath.Join(s.Machine.Dir, "pki") }

// Start implements Host.
func (s *Sandbox) Start(_ context.Context, r Role, flags []string) error {
	if info, err := os.Stat(filepath.Join(s.Machine.Dir, machine.LogFile)); err == nil {
		s.logOffset = info.Size()
	}
	if _, alive, err := machine.Find(s.Machine.Dir); alive || err != nil {
		return err
	}
	c := s.Machine
	c.Init = slices.Concat([]string{s.Program, "machine", c.Name, "--", s.Program, string(r)}, flags)
	_, err := machine.Start(c)
	return err
}

// Log implements Host.
func (s *Sandbox) Log(context.Context, Role) (tail, command string) {
	return machine.LogTail(s.Machine.Dir, s.logOffset), "less " + filepath.Join(s.Machine.Dir, machine.LogFile)
}

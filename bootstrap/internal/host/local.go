//go:build linux && !client

package host

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/xebec-io/xebec/bootstrap/internal/service"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/release"
)

// BalancerAddress is where a real host's node has its API load balancer. Port 6443 is left to a
// master on the same host.
const BalancerAddress = "127.0.0.1:6444"

// Local is this machine.
type Local struct {
	Record   *Record
	Dir      string
	Services service.Manager

	unrecorded error // why a move that Record has is not on disk
}

// NewLocal returns this machine with its state in dir.
func NewLocal(dir string, r *Record) *Local {
	return &Local{Record: r, Dir: dir, Services: service.Detect(filepath.Join(dir, "services"))}
}

// OwnerOf returns the real host whose service has that directory of certificates, or nil.
func OwnerOf(certDir string, role Role) *Local {
	dir := filepath.Dir(filepath.Dir(certDir))
	if r, err := ReadRecord(dir); err == nil {
		if l := NewLocal(dir, r); l.CertDir(role) == certDir {
			return l
		}
	}
	return nil
}

// Service returns the name of the role's service.
func (r Role) Service() string {
	if r == Master {
		return "xebec-master"
	}
	return "xebec-node"
}

// Name implements Host.
func (l *Local) Name() string { return l.Record.Name }

// Addresses implements Host.
func (l *Local) Addresses() dualstack.Addresses { return l.Record.Addresses() }

// DataDir implements Host.
func (l *Local) DataDir(r Role) string { return filepath.Join(l.Dir, string(r)) }

// CertDir implements Host.
func (l *Local) CertDir(r Role) string { return filepath.Join(l.DataDir(r), "pki") }

// Start implements Host.
func (l *Local) Start(ctx context.Context, r Role, flags []string) error {
	build, err := release.BuildID(l.Record.Program)
	if err != nil {
		return err
	}
	spec := service.Spec{
		Name: r.Service(), Description: "Xebec master", BuildID: build,
		Environment: l.Record.Environment, DataDir: l.DataDir(r),
	}
	if r == Node {
		spec.Description, spec.RunsContainers, spec.After = "Xebec node", true, Master.Service()
	}
	spec.Command = append([]string{l.Record.Program}, l.args(r, flags)...)
	return l.Services.Start(ctx, spec)
}

func (l *Local) args(r Role, flags []string) []string {
	own := []string{"--config=" + l.Record.ConfigFile, "--default=manage-firewall=true", "--default=log-copy-dir=/var/log/pods"}
	if r == Node {
		own = append(own, "--standard-paths", "--balancer-address="+BalancerAddress)
	}
	return slices.Concat([]string{string(r)}, flags, own, l.Record.Flags[r].Args())
}

// Log implements Host.
func (l *Local) Log(ctx context.Context, r Role) (tail, command string) {
	return l.Services.Log(ctx, r.Service()), l.Services.LogCommand(r.Service())
}

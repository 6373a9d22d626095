//go:build linux && !client

package bootstrap

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"

	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
)

// UpgradeStep is the command that Upgrade runs on the hosts.
func UpgradeStep(ctx context.Context, verb, dir string, in io.Reader, out io.Writer, log *slog.Logger) error {
	return admin.UpgradeStep(ctx, verb, dir, in, out, log)
}

// SupportConfig says where a support bundle comes from and goes to.
type SupportConfig = admin.SupportConfig

// SupportBundle writes an archive of logs, versions, status and findings, without secrets. It fails
// only if it cannot write that or has found nothing at all.
func SupportBundle(ctx context.Context, c SupportConfig, progress io.Writer) (err error) {
	return admin.SupportBundle(ctx, c, progress)
}

// MasterSettings are what the user chose for a host's master.
type MasterSettings struct {
	Args        []string // flags of `xebec server`
	ConfigFile  string
	Environment []string // NAME=value
}

// ReadMasterSettings reads them from a state directory. It returns ErrNoHost unless that is a master's.
func ReadMasterSettings(dir string) (MasterSettings, error) {
	r, err := host.ReadRecord(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !r.Master {
		err = ErrNoHost
	}
	if err != nil {
		return MasterSettings{}, err
	}
	return MasterSettings{Args: r.Flags[host.Master].Args(), ConfigFile: r.ConfigFile, Environment: r.Environment}, nil
}

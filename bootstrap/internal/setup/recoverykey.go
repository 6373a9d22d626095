package setup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/disk"
)

// createRecoveryKey does nothing once the master has run: other masters may exist by then, and
// they would not get the key.
func (s *setup) createRecoveryKey() error {
	dir := s.host.CertDir(host.Master)
	if _, err := os.Stat(access.AdminConfig(s.Dir)); err == nil || s.Origin != nil && !s.Origin.foreign {
		return nil
	}
	key := recovery.NewKey()
	if err := disk.ReplaceFile(filepath.Join(dir, recovery.UnshownFile), []byte(key.String()), 0o600); err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(dir, certs.RecoveryFile), key.PublicFile(), 0o600)
}

func (s *setup) showRecoveryKey() error {
	name := filepath.Join(s.host.CertDir(host.Master), recovery.UnshownFile)
	key, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = recovery.Print(s.progress, string(key))
	}
	if err != nil {
		return err
	}
	return os.Remove(name)
}

package up

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

// checkBackup rejects a directory that `xebec down` would delete, or that running masters would not get.
func checkBackup(c Config) error {
	if c.Backup != "" && (!filepath.IsAbs(c.Backup) || strings.HasPrefix(filepath.Clean(c.Backup)+"/", c.Dir+"/")) {
		return fmt.Errorf("--backup needs the absolute path of a directory outside %s", c.Dir)
	}
	if old, err := Load(c.Dir); err == nil && old.Backup != c.Backup {
		for _, m := range old.masters() {
			if _, alive, _ := machine.Find(m.dir); alive {
				return errors.New("--backup cannot change while the cluster runs: give it to a new cluster, or after a reboot")
			}
		}
	}
	return nil
}

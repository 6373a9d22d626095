package up

import (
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
			if init, alive, _ := machine.Find(m.dir); alive {
				return fmt.Errorf("%s is running with another --backup: stop it with `kill %d`, and repeat this command", m.name, init.PID)
			}
		}
	}
	return nil
}

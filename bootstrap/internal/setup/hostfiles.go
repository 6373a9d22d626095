package setup

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/access"
)

const masterDir = string(host.Master) + "/"

// ownPaths has patterns for what Init, Join and the services create in a host's state directory,
// except the record. A directory that matches is ours with its whole content.
var ownPaths = []string{
	masterDir + "store", masterDir + "pki", masterDir + host.PeersFile + "*", string(host.Node),
	"services", "bin", agent.StateDir, scratchDir, access.AdminConfig(".") + "*", host.RecordFile + ".*",
}

// hostFiles sorts the entries of a state directory and of the master's directory in it into Xebec's
// own and the others, such as backups. The paths are relative to dir.
func hostFiles(dir string) (own, other []string, err error) {
	names, err := host.NamesIn(dir)
	if i := slices.Index(names, string(host.Master)); err == nil && i >= 0 {
		var below []string
		if below, err = host.NamesIn(filepath.Join(dir, masterDir)); err == nil {
			names = slices.Delete(names, i, i+1)
		}
		for _, name := range below {
			names = append(names, masterDir+name)
		}
	}
	for _, name := range names {
		if host.MatchesAny(ownPaths, name) {
			own = append(own, name)
		} else if name != host.RecordFile && filepath.Base(name) != "lost+found" {
			other = append(other, name)
		}
	}
	return own, other, err
}

// findArchive returns the path of a backup archive (docs/reference/format/backup.md) at or below path, or "".
// It looks only three levels down, which keeps it out of images and the volumes of pods.
func findArchive(path string) string {
	for depth := range 4 {
		found, _ := fs.Glob(os.DirFS(path), strings.Repeat("*/", depth)+"snapshot") // the pattern is well-formed
		for _, name := range found {
			archive := filepath.Dir(filepath.Join(path, name))
			if ok, _ := filepath.Match("????????T??????Z-????????", filepath.Base(archive)); ok {
				return archive
			}
		}
	}
	return ""
}

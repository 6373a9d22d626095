package setup

import (
	"path/filepath"
	"slices"

	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/internal/apis/access"
)

const masterDir = string(host.Master) + "/"

// ownPaths has patterns for what Init, Join and the services create in a host's state directory,
// except the record. A directory that matches is ours with its whole content.
var ownPaths = []string{
	masterDir + "store", masterDir + "pki", masterDir + host.PeersFile + "*", masterDir + epoch.File + "*", string(host.Node),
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

// accountOf returns what is in Xebec's own files on a host.
func accountOf(h *host.Local) (loss.Account, error) {
	var d loss.Disk
	own, _, err := hostFiles(h.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range own {
		if name == string(host.Node) {
			name += "/" // Its content is deleted even if it is a link.
		}
		d.Dirs = append(d.Dirs, h.Dir+"/"+name)
	}
	if h.Record.Master {
		d.StoreDir, d.CertDir = storeDir(h), h.CertDir(host.Master)
	}
	d.Volumes, err = node.Volumes(h.DataDir(host.Node))
	return loss.OnDisk(d), err
}

// Package bootstrap makes clusters and takes them away again.
//
// [Init] and [Join] set up the host that they run on, [Remove] takes a host out of its cluster, and
// [Reset] cleans it. [Up] and [Down] do the same for a whole cluster on this machine, whose hosts are
// namespaces on a bridge. All of them are lists of the same phases (internal/phase), which can be
// interrupted anywhere and run again.
//
// This package only exports them: the code is in internal/up, internal/setup and internal/admin.
// What a master and a node consist of is in the packages bootstrap/master and bootstrap/node.
package bootstrap

import (
	"github.com/xebec-io/xebec/bootstrap/internal/addon"
)

// AddonNames returns the names of the add-ons that a new cluster gets unless they are disabled.
func AddonNames() []string { return addon.Names() }

// Package hostport names the default ports of a master, which the installer opens and which no
// Service may take.
package hostport

// The TCP ports of a master.
const (
	API         = 6443
	StoreClient = 2379
	StorePeer   = 2380
)

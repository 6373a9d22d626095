// Package hostport names the default ports of a host, which the installer opens and which no
// Service may take.
package hostport

// The TCP ports of a master.
const (
	API         = 6443
	StoreClient = 2379
	StorePeer   = 2380
)

// Kubelet is the TCP port of a node.
const Kubelet = 10250

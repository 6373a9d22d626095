// Package enroll lets hosts join a cluster and lets nodes renew their certificates. A [Server] runs
// on every master; [Dial] returns the [Client] of a joining host; [Renew] is called by a running
// node. docs/reference/format/join.md describes the protocol.
//
// A join is authorized by a token ([CreateToken]), which is sent only after the master has been
// verified against the CA that the token pins. A renewal is authorized by the key that the node's
// host record pins. Private keys of nodes never leave them. Every call can be repeated.
//
// Adding a master to the store, and draining a host, are left to the callers.
package enroll

import (
	"net/netip"
	"time"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Role is the role in which a token lets a host join.
type Role string

const (
	NodeRole   Role = "node"
	MasterRole Role = "master" // also admits nodes
)

// Info is what a joining host needs to know about the cluster.
type Info struct {
	Role          Role             `json:"role"` // of the token
	Now           time.Time        `json:"now"`  // the master's clock
	PodRanges     dualstack.Ranges `json:"podRange"`
	ServiceRanges dualstack.Ranges `json:"serviceRange"`
	ClusterDomain string           `json:"clusterDomain"`
	// NodeCIDRBits are the prefix lengths of a node's pod CIDRs, where they are not the default.
	NodeCIDRBits map[dualstack.Family]int `json:"nodeCIDRBits,omitempty"`
	// Hardened is true if the master has --profile hardened, which a new host takes over.
	Hardened bool `json:"hardened,omitempty"`
	// Network is the mode that a new host uses unless it is given another.
	Network     string        `json:"network,omitempty"`
	APIAddress  netip.Addr    `json:"apiAddress,omitzero"` // the value of --api-address
	SANs        []string      `json:"sans"`                // the values of --tls-san
	Lifetime    time.Duration `json:"lifetime"`            // of certificates; 0: the default
	Masters     []string      `json:"masters"`             // API addresses, host:port
	LiveMasters []string      `json:"liveMasters"`         // those of Masters that serve now
	SharedFlags []string      `json:"sharedFlags"`         // see Server.SharedFlags
	PeerURLs    []string      `json:"peerURLs"`            // of the store's members
	Hosts       []Host        `json:"hosts"`               // includes those that have only begun to join

	// Version is that of the master, and Format is the active one. Older masters leave them out.
	Version string `json:"version,omitempty"`
	Format  int    `json:"format,omitempty"`

	// A new host takes these over as it does Network.
	ProxyMode     string `json:"proxyMode,omitempty"`
	IPVSScheduler string `json:"ipvsScheduler,omitempty"`
	Issuer        string `json:"issuer,omitempty"` // of service account tokens

	// Source is the address from which the request has come. Older masters leave it out.
	Source netip.Addr `json:"source,omitzero"`
	// Unreachable is why the master could not connect to the node that the query names in callBackParam.
	Unreachable string `json:"unreachable,omitempty"`
}

const callBackParam = "callBack"

// Host is a name and an address that are taken.
type Host struct {
	Name    string     `json:"name"` // empty for a master whose name is not known
	Address netip.Addr `json:"address"`
	Master  bool       `json:"master,omitempty"`
	Node    bool       `json:"node,omitempty"`
}

// hostRequest is the body of a join or a renewal.
type hostRequest struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// Requests are a node's signing requests.
	Requests map[string][]byte `json:"requests,omitempty"`
	// Certificate is the kubelet's current certificate in DER, in a renewal.
	Certificate []byte `json:"certificate,omitempty"`
}

// hostResponse has a node's certificates and CAs by name, or a master's secrets by file name.
type hostResponse struct {
	Files map[string][]byte `json:"files"`
}

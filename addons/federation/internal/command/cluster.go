// Package command has the commands of `xebec federation`, one in each file. Package federation exports
// its types, so their fields are frozen.
package command

import (
	"net/http"

	"k8s.io/client-go/rest"
)

// Cluster is how a command, the hub's controller or an agent reaches its own cluster.
type Cluster struct {
	API *rest.Config
	// HubTransport, if set, carries a member's requests to the hub in place of TLS connections to
	// the addresses in its credential.
	HubTransport http.RoundTripper
}

// ClientConfig returns the configuration for clients. The API server limits them, not they themselves.
func ClientConfig(c Cluster) *rest.Config {
	config := rest.CopyConfig(c.API)
	config.QPS = -1
	return config
}

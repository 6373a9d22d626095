// Package host is where the phases of package phase run: this machine ([Local]), or a sandbox of
// namespaces on it ([Sandbox]).
package host

import (
	"context"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Role is one of the two services of a host. Its value is the xebec command that the service runs.
type Role string

// The roles.
const (
	Master Role = "server"
	Node   Role = "node"
)

// Host runs a master, a node, or both.
type Host interface {
	Name() string
	Addresses() dualstack.Addresses
	DataDir(Role) string
	CertDir(Role) string
	// Start makes sure that the role's service runs. The host adds the flags that depend on its kind.
	Start(ctx context.Context, r Role, flags []string) error
	// Log returns the last lines that the service wrote since Start, and the command that shows all.
	Log(ctx context.Context, r Role) (tail, command string)
}

//go:build linux && !client

package bootstrap

import (
	"context"
	"io"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/up"
)

// Welcome returns a text with the next steps for a running cluster.
func Welcome(c Config) string { return up.Welcome(c) }

// Kubeconfig returns the kubeconfig of the cluster's administrator.
func Kubeconfig(c Config) (*api.Config, error) { return up.Kubeconfig(c) }

// KubeconfigWithMasters is Kubeconfig with a further context for each master. It also works without a
// quorum, when the load balancer drops all masters.
func KubeconfigWithMasters(c Config) (*api.Config, error) { return up.KubeconfigWithMasters(c) }

// AdminConfig is the cluster's own kubeconfig file.
func AdminConfig(dir string) string { return up.AdminConfig(dir) }

// Config holds the user's settings.
type Config = up.Config

// Defaults returns the configuration of `xebec up --isolated`.
func Defaults() Config { return up.Defaults() }

// ClusterToken distinguishes the masters' store from other clusters at the same addresses.
const ClusterToken = up.ClusterToken

// ErrNoCluster is returned where a command needs a cluster and there is none.
var ErrNoCluster = up.ErrNoCluster

// Load returns the configuration of the cluster in dir, or an error that wraps ErrNoCluster. Its
// Dir is dir, also if the cluster was created somewhere else and then moved or copied.
func Load(dir string) (Config, error) { return up.Load(dir) }

// Registries configures how nodes reach image registries. A registry is HOST or HOST:PORT.
type Registries = up.Registries

// HealthCheck returns a function that checks the readiness of a master (host:port). The file holds
// the cluster's CA certificate.
func HealthCheck(caFile string) (func(ctx context.Context, master string) error, error) {
	return up.HealthCheck(caFile)
}

// Runtime is the container runtime of a node, and where it serves.
type Runtime = up.Runtime

// Runtimes returns those of all nodes.
func Runtimes(c Config) []Runtime { return up.Runtimes(c) }

// Up starts the cluster and returns when it is ready. It writes one line per phase to progress.
func Up(ctx context.Context, c Config, progress io.Writer) error { return up.Up(ctx, c, progress) }

// Down removes the cluster in dir with all its data: processes, containers, mounts, links, routes,
// firewall rules, control groups and files. It deletes only what Up creates, never crosses a mount
// or follows a symbolic link below dir, and reports what it left to progress. If dir is a copy of
// another cluster's directory, that cluster is not touched. After a failure Down can be run again.
// It returns ErrNoCluster if there was no cluster.
func Down(ctx context.Context, dir string, progress io.Writer) error {
	return up.Down(ctx, dir, progress)
}

// Local holds the certificates for masters that run as plain processes on this machine, without
// [Up], as in benchmarks and tests.
type Local = up.Local

// NewLocal creates the certificates and keys of a cluster in dir.
func NewLocal(ctx context.Context, dir string) (*Local, error) { return up.NewLocal(ctx, dir) }

// DownConfig has further settings of [Down].
type DownConfig = up.DownConfig

// The default IPv4 ranges of pods and Services of [Up]. They are used only between machines.
var (
	PodRange     = *phase.UpPodRange
	ServiceRange = *phase.IPv4ServiceRange
)

// Go has no aliases for variables. This keeps the effect of assigning to them.
func init() { phase.UpPodRange, phase.IPv4ServiceRange = &PodRange, &ServiceRange }

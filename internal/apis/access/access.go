// Package access connects the administrative commands to a cluster: from a master, from the
// directory of `xebec up`, or from a workstation's kubeconfig.
//
// A kubeconfig names one server per cluster entry. Xebec's kubeconfigs have one entry per master, all
// with the same CA, and [Target.Connect] fails over between them.
package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

// DefaultDir is where `xebec up`, `init` and `join` keep their state.
const DefaultDir = "/var/lib/xebec"

// AdminConfig returns the path of the administrator's kubeconfig in a state directory.
func AdminConfig(dir string) string { return filepath.Join(dir, "admin.conf") }

// ErrNotFound means that there is no kubeconfig to use.
var ErrNotFound = errors.New("no cluster found")

// ErrNoResponse means that no master could be reached.
var ErrNoResponse = errors.New("no master responds")

// Target selects the cluster for a command.
type Target struct {
	Dir        string // state directory; empty: DefaultDir
	Kubeconfig string // takes precedence over Dir
}

// AddFlags adds --dir and --kubeconfig.
func (t *Target) AddFlags(f *pflag.FlagSet) {
	f.StringVar(&t.Dir, "dir", DefaultDir, "state directory of this master, or of a cluster made by xebec up")
	f.StringVar(&t.Kubeconfig, "kubeconfig", "", "kubeconfig of the cluster (default: admin.conf in --dir, else the one kubectl uses)")
}

// Cluster is a connection to one live master.
type Cluster struct {
	REST   *rest.Config
	Client kubernetes.Interface
}

// Load reads the target's kubeconfig.
func (t Target) Load() (*api.Config, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.MigrationRules = nil
	if t.Dir == "" {
		t.Dir = DefaultDir
	}
	file, unreadable := os.Open(AdminConfig(t.Dir))
	if unreadable == nil {
		defer file.Close()
	}
	switch {
	case t.Kubeconfig != "":
		rules.ExplicitPath = t.Kubeconfig
	case unreadable == nil:
		rules.ExplicitPath = AdminConfig(t.Dir)
	case t.Dir != DefaultDir:
		return nil, notFound(t.Dir, unreadable)
	}
	config, err := rules.Load()
	switch {
	case err != nil:
		return nil, err
	case config.Contexts[config.CurrentContext] != nil:
		return config, nil
	case rules.ExplicitPath != "":
		return nil, fmt.Errorf("kubeconfig %s has no current context: choose one with `kubectl config use-context`", rules.ExplicitPath)
	}
	return nil, notFound(t.Dir, unreadable)
}

func notFound(dir string, cause error) error {
	if !errors.Is(cause, fs.ErrNotExist) {
		return fmt.Errorf("%w: use sudo, or name a kubeconfig with --kubeconfig", cause)
	}
	if release.Client {
		return fmt.Errorf("%w: name a kubeconfig with --kubeconfig or KUBECONFIG; `xebec kubeconfig` prints one on a master", ErrNotFound)
	}
	return fmt.Errorf("%w in %s: run this on a master, name a kubeconfig with --kubeconfig, or make a cluster with `xebec up` or `xebec init`", ErrNotFound, dir)
}

// Connect returns a connection to a master that is ready or, if none is, to one that responds.
func (t Target) Connect(ctx context.Context) (*Cluster, error) {
	config, err := t.Load()
	if err != nil {
		return nil, err
	}
	return Connect(ctx, config)
}

// Connect is Target.Connect for a kubeconfig that is already loaded.
func Connect(ctx context.Context, config *api.Config) (*Cluster, error) {
	configs, err := Configs(config)
	if err != nil {
		return nil, err
	}
	cluster, err := firstOf(ctx, configs, rest.CopyConfig)
	_, mismatch := errors.AsType[x509.UnknownAuthorityError](err)
	if err != nil && !mismatch && respondsWithoutCertificate(ctx, configs) {
		cluster, err = firstOf(ctx, configs, rest.CopyConfig) // The master may just have started.
		mismatch = err != nil && ctx.Err() == nil
	}
	if mismatch {
		return nil, fmt.Errorf("the kubeconfig's certificates are not valid for this cluster, as when it is from before `xebec rotate ca`: "+
			"get a new one with `xebec kubeconfig` on a master (%v)", err)
	}
	return cluster, err
}

func firstOf(ctx context.Context, configs []*rest.Config, derive func(*rest.Config) *rest.Config) (*Cluster, error) {
	return First(ctx, configs, func(_ context.Context, c *rest.Config) (*rest.Config, error) { return derive(c), nil })
}

// respondsWithoutCertificate detects a rejected client certificate, of which a TLS 1.3 client may
// see only a closed connection.
func respondsWithoutCertificate(ctx context.Context, configs []*rest.Config) bool {
	if len(configs) == 0 || len(configs[0].CertData) == 0 && configs[0].CertFile == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, err := firstOf(ctx, configs, rest.AnonymousClientConfig)
	return err == nil
}

// Configs returns a client configuration for each of Servers.
func Configs(config *api.Config) (configs []*rest.Config, err error) {
	base, err := clientcmd.NewDefaultClientConfig(*config, nil).ClientConfig()
	if err != nil {
		return nil, err
	}
	base.QPS, base.Burst = 100, 200
	for _, server := range Servers(config) {
		base.Host = server
		configs = append(configs, rest.CopyConfig(base))
	}
	return configs, nil
}

// Servers returns the server of the current context, then those of other entries with the same CA.
func Servers(config *api.Config) []string {
	current := config.Contexts[config.CurrentContext]
	if current == nil || config.Clusters[current.Cluster] == nil {
		return nil
	}
	own := config.Clusters[current.Cluster]
	servers := []string{own.Server}
	for _, name := range slices.Sorted(maps.Keys(config.Clusters)) {
		c := config.Clusters[name]
		sameCA := len(own.CertificateAuthorityData) > 0 && bytes.Equal(c.CertificateAuthorityData, own.CertificateAuthorityData)
		if sameCA && !slices.Contains(servers, c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

const (
	probeTimeout = 10 * time.Second
	// headStart is how long a server has to respond before the next one is probed as well.
	headStart = 300 * time.Millisecond
)

// First connects to the first of the masters that is ready or, if none is, to one that responds.
// configure says how to reach one.
func First[M any](ctx context.Context, masters []M, configure func(context.Context, M) (*rest.Config, error)) (*Cluster, error) {
	var responding atomic.Pointer[Cluster]
	ready, err := wait.First(ctx, headStart, masters, func(ctx context.Context, m M) (*Cluster, error) {
		config, err := configure(ctx, m)
		if err != nil {
			return nil, err
		}
		client, err := kubernetes.NewForConfig(config)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		c, code := &Cluster{REST: config, Client: client}, 0
		if err = client.RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(ctx).StatusCode(&code).Error(); code != 0 {
			responding.CompareAndSwap(nil, c)
		}
		return c, err
	})
	if c := cmp.Or(ready, responding.Load()); c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("%w: %w", ErrNoResponse, err)
}

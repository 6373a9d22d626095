// Package kubelet runs the pods of one node.
//
// [New] takes a [Config] with everything a node needs; [Kubelet.Run] registers the node, keeps its Lease and status, and runs a
// worker for each pod that is bound to it. A worker wakes when its pod, one of its containers or a probe's result changes,
// looks at what the runtime reports, and carries out what package plan decides. Work is never polled for; each worker
// looks again once a minute in case an event was lost.
//
// Promises: containers outlive a kubelet, and the next one goes on with them as they are. A pod is removed from the
// API only after its containers, network and volumes are gone. The kubelet acts on pods and on its node, nothing else.
//
// The container runtime is reached through its CRI socket; package internal/containerd starts one.
package kubelet

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/informer"
)

// Config is what a node needs. Fields without a default are required.
type Config struct {
	Client          kubernetes.Interface
	NodeName        string
	RuntimeEndpoint string // the CRI socket's path
	RootDir         string // absolute; pods' volumes and files are below it
	LogDir          string // containers' logs; default: RootDir/logs

	// Addresses of the node, the primary one first.
	Addresses []netip.Addr
	Labels    map[string]string
	Taints    []corev1.Taint // only when the node registers for the first time
	// PodCIDR, if set, is written to the node when it registers. Otherwise a controller assigns one.
	PodCIDR string
	// ConfigureNetwork is called with the node's pod ranges when they are known or change, before pods are started.
	// It writes the CNI configuration. nil: somebody else does.
	ConfigureNetwork func(ctx context.Context, podCIDRs []netip.Prefix) error

	// ResolvConf is the resolver file that pods inherit. Default: that with the host's real name servers.
	ResolvConf string
	// LogLinkDir, if set, gets a link to each container's log, named as in /var/log/containers.
	LogLinkDir string
	// HostStopping, if set, is called when Run ends. If it returns true, Run stops all pods first.
	HostStopping func() bool

	ClusterDNS    []netip.Addr
	ClusterDomain string              // default: cluster.local
	MaxPods       int                 // default: 110
	Reserved      corev1.ResourceList // what pods cannot have of the machine
	CgroupParent  string              // cgroup of all pods, or a slice if the runtime uses systemd; default: /xebec/NODE

	// Listener accepts connections from the API server, normally at port 10250; nil: there is no server.
	Listener net.Listener
	// TLS holds the server's certificate and, in ClientCAs, who signs clients'. Clients without a certificate are refused.
	TLS *tls.Config
	// Allow tells whether the owner of a certificate may read logs and run commands; default: members of system:masters.
	Allow func(client *x509.Certificate) bool
	// Routes are further handlers of the server, by http.ServeMux pattern. Allow guards them too.
	Routes map[string]http.Handler

	// Health, if set, reports on the other components of the node, for the node's conditions.
	Health func() Health

	Version    string // of this binary, shown in the node's status
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const (
	resync = time.Minute // how long an event that was lost may go unnoticed

	maxLogBytes    = 10 << 20
	maxLogFiles    = 5
	rotateInterval = 10 * time.Second
)

// Kubelet runs one node's pods.
type Kubelet struct {
	Config
	runtime  *runtime
	events   record.EventRecorder
	metrics  *metrics
	pods     *pods
	services corelisters.ServiceLister
	node     *node
}

// New checks the configuration. It starts nothing.
func New(c Config) (*Kubelet, error) {
	switch {
	case c.Client == nil || c.NodeName == "" || c.RuntimeEndpoint == "":
		return nil, errors.New("kubelet: Client, NodeName and RuntimeEndpoint are required")
	case !filepath.IsAbs(c.RootDir):
		return nil, fmt.Errorf("kubelet: root directory %q must be absolute", c.RootDir)
	case len(c.Addresses) == 0:
		return nil, errors.New("kubelet: the node needs an address")
	case c.Listener != nil && (c.TLS == nil || c.TLS.ClientCAs == nil):
		return nil, errors.New("kubelet: the server needs a certificate and a CA for its clients")
	}
	c.LogDir = cmp.Or(c.LogDir, filepath.Join(c.RootDir, "logs"))
	c.ClusterDomain = cmp.Or(c.ClusterDomain, "cluster.local")
	c.MaxPods = cmp.Or(c.MaxPods, 110)
	c.CgroupParent = cmp.Or(c.CgroupParent, "/xebec/"+c.NodeName)
	c.Version = cmp.Or(c.Version, "v0.0.0")
	if c.Allow == nil {
		c.Allow = func(client *x509.Certificate) bool {
			return slices.Contains(client.Subject.Organization, "system:masters")
		}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	k := &Kubelet{Config: c, metrics: newMetrics(c.Registerer)}
	k.pods = newPods(k)
	k.node = newNode(k)
	return k, nil
}

// Run serves until ctx is done. Containers go on running.
func (k *Kubelet) Run(ctx context.Context) error {
	if err := k.makeDirs(); err != nil {
		return fmt.Errorf("kubelet: %w", err)
	}
	rt, err := dialRuntime(k.RuntimeEndpoint)
	if err != nil {
		return fmt.Errorf("kubelet: %w", err)
	}
	defer rt.Close()
	k.runtime = rt

	stopEvents := k.startEvents()
	defer stopEvents()

	factory := informers.NewSharedInformerFactory(k.Client, 0)
	k.services = factory.Core().V1().Services().Lister()
	services := factory.Core().V1().Services().Informer()
	defer informer.Start(ctx, factory)()

	g, ctx := component.WithContext(ctx)
	g.Go(func() error { return k.node.run(ctx) })
	g.Go(func() error { return k.serve(ctx) })
	g.Go(func() error { return k.pods.run(ctx, services.HasSynced) })
	g.Go(func() error { return k.watchRuntime(ctx) })
	g.Go(func() error { return k.rotateLogs(ctx) })
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("kubelet: %w", err)
	}
	if k.HostStopping != nil && k.HostStopping() {
		k.stopPods(context.WithoutCancel(ctx))
	}
	return nil
}

func (k *Kubelet) hostIPs() []string {
	var ips []string
	for _, a := range k.Addresses {
		ips = append(ips, a.String())
	}
	return ips
}

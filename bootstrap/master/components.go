package master

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/diskwatch"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/scheduler"
)

// leaseReleaseTimeout is how long the API server stays up for a stopping leader to release its
// Lease. Without a quorum the release cannot succeed, and must not hold up the shutdown.
const leaseReleaseTimeout = 2 * time.Second

// components is the table of a master, in the order of their start.
func (m *master) components() []component.Component {
	table := host.SettingsComponent(m.Warnings, m.Logger)
	if m.ManageFirewall {
		table = append(table, component.Component{Name: "firewall", Advisory: true, Run: m.manageFirewall})
	}
	if m.store != nil {
		table = append(table, diskwatch.Component(m.Logger, m.metrics, filepath.Join(m.storeDir(), "member")))
		table = append(table, m.store.Components()...)
		table = append(table, component.Component{Name: "peers-file", Advisory: true, Run: m.keepPeers})
	}
	if m.probe != nil {
		table = append(table, component.Component{Name: "successor", Critical: true, Run: m.watchForSuccessor})
	}
	table = append(table,
		component.Component{Name: "format", Critical: true, Run: m.format.Run},
		component.Component{Name: "apiserver", Critical: true, Run: m.api.run},
		component.Component{Name: "certificates", Advisory: true, Run: m.keeper.Run},
		component.Component{Name: enroll.AdminComponent, Advisory: true, Run: m.replaceRevokedAdmin},
		component.Component{Name: "recovery-kit", Advisory: true, Run: m.keepRecoveryKit},
		component.Component{Name: "memory", Advisory: true, Run: m.api.limitMemory},
	)
	if m.store != nil {
		table = append(table, component.Component{Name: "withdrawal", Advisory: true, Run: m.api.withdrawal.run})
		table = append(table, component.Component{Name: "peer-versions", Advisory: true, Run: m.compareVersions})
	}
	whileInService := m.api.withdrawal.whileInService
	if m.APIAddress.IsValid() {
		table = append(table, component.Component{Name: "api-address", Advisory: true, Run: whileInService(m.floatAPIAddress, handOverAfter)})
	}
	if m.host != nil {
		table = append(table, m.host.AddressComponent())
	}
	if m.host != nil && m.host.Record.Moved() {
		table = append(table, component.Component{Name: "move", Advisory: true, Run: m.rejoinAfterMove})
	}
	if m.host != nil && m.host.Record.Node {
		table = append(table, component.Component{Name: "role-label", Advisory: true, Run: m.labelNode})
	} else if m.host != nil && m.store != nil {
		table = append(table, component.Component{Name: "host-record", Advisory: true, Run: m.recordHost})
	}
	if m.RoutePods {
		table = append(table, component.Component{Name: "pod-routes", Run: m.routePods})
	}
	table = append(table, m.addonPart("ingress", addon.IngressWorkload(), m.runIngress), m.addonPart("log-search", logsWorkload, m.runLogSearch))
	if !m.WithoutControllers {
		table = append(table, component.Component{Name: "addon-scaler", Advisory: true, Run: m.scalePairs})
		table = append(table, component.Component{Name: "ingress-starter", Advisory: true, Run: m.startIngress})
		table = append(table, component.Component{Name: "manifests", Advisory: true, Run: whileInService(m.runManifests, 0), StopTimeout: leaseReleaseTimeout})
		table = append(table, m.addonPart("volumes", volumesWorkload, m.runVolumes))
		table = append(table, component.Component{Name: "controllers", Run: whileInService(m.runControllers, 0), StopTimeout: leaseReleaseTimeout})
	}
	if !m.WithoutScheduler {
		table = append(table, component.Component{Name: "scheduler", Run: whileInService(m.runScheduler, 0), StopTimeout: leaseReleaseTimeout})
	}
	return append(table, m.federationParts()...)
}

// minNodeGrace lets a kubelet miss one renewal of its Lease, which is due every 10 seconds.
const minNodeGrace = 20 * time.Second

// checkControllers runs at the start, because the controllers themselves start only on the leader.
func (c Config) checkControllers() error {
	if c.NodeGrace != 0 && c.NodeGrace < minNodeGrace {
		return fmt.Errorf("--node-monitor-grace-period %s would mark healthy nodes as unreachable: use at least %s", c.NodeGrace, minNodeGrace)
	}
	if c.WithoutControllers && c.ManifestsDir != "" {
		return errors.New("--manifests-dir has no effect with --disable-controllers: remove one of them")
	}
	if err := controllers.CheckSelection(c.Controllers); err != nil {
		return fmt.Errorf("--controllers: %w", err)
	}
	return nil
}

// runControllers starts the controllers again when the cluster's CAs change, since they publish
// them and sign with them.
func (m *master) runControllers(ctx context.Context) error {
	for {
		ca, err := os.ReadFile(filepath.Join(m.CertDir, "ca.crt"))
		if err != nil {
			return err
		}
		running, stop := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			defer stop()
			m.awaitOtherCAs(running, ca)
		})
		err = m.runControllersWith(running, ca)
		outdated := running.Err() != nil
		stop()
		watcher.Wait()
		if ctx.Err() != nil || !outdated {
			return err
		}
	}
}

func (m *master) runControllersWith(ctx context.Context, ca []byte) error {
	config := m.api.as("system:kube-controller-manager")
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	objects, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	var authority *pki.Authority
	pair, err := pki.Read(m.CertDir, "ca")
	switch {
	case errors.Is(err, os.ErrNotExist):
		m.Logger.Info("certificate signing requests are not signed: this master does not have the CA's key", "dir", m.CertDir)
	case err != nil:
		return err
	default:
		if authority, err = pki.ParseAuthority(pair); err != nil {
			return err
		}
	}
	metrics := component.NewRegisterer(m.metrics)
	defer metrics.Release()
	return controllers.Run(ctx, controllers.Config{
		Client: k, Metadata: objects, REST: config, Shared: m.api.Shared(), Identity: m.Name, Candidates: m, Raft: m.raft(), Selection: m.Controllers,
		PodCIDR: m.PodRange, ServiceCIDR: m.ServiceRange, NodeGrace: m.NodeGrace,
		Reserved: controllers.Reserved{
			MasterPorts: []uint16{m.APIPort, m.ClientPort, m.PeerPort}, FirstNodePort: m.NodePorts.First, LastNodePort: m.NodePorts.Last,
			Ranges: []netip.Prefix{m.PodRange, m.SecondaryPodRange, m.ServiceRange, m.SecondaryServiceRange}, APIAddress: m.APIAddress,
		},
		SecondaryPodCIDR: m.SecondaryPodRange, SecondaryServiceCIDR: m.SecondaryServiceRange,
		NodeCIDRBits: m.nodePool(m.PodRange).Bits, SecondaryNodeCIDRBits: m.nodePool(m.SecondaryPodRange).Bits,
		CA: ca, Authority: authority, Tokens: m.api.tokens,
		Logger: m.Logger, Registerer: metrics,
	})
}

func (m *master) runScheduler(ctx context.Context) error {
	k, err := kubernetes.NewForConfig(m.api.as("system:kube-scheduler"))
	if err != nil {
		return err
	}
	metrics := component.NewRegisterer(m.metrics)
	defer metrics.Release()
	return scheduler.Run(ctx, scheduler.Config{Client: k, Shared: m.api.Shared(), Identity: m.Name, Candidates: m, Raft: m.raft(), Settings: m.Scheduler, Logger: m.Logger, Registerer: metrics})
}

func (m *master) routePods(ctx context.Context) error {
	k, err := kubernetes.NewForConfig(m.api.as("system:kube-proxy"))
	if err != nil {
		return err
	}
	self, err := m.api.own()
	if err != nil {
		return err
	}
	config := m.networkConfig()
	config.Client, config.Self, config.Mode = k, self, "" // It follows the mode of each node.
	return network.Route(ctx, config)
}

func (m *master) startIngress(ctx context.Context) error {
	k, err := m.api.own()
	if err != nil {
		return err
	}
	return addon.StartIngress(ctx, k)
}

func (m *master) scalePairs(ctx context.Context) error {
	k, err := m.api.own()
	if err != nil {
		return err
	}
	return addon.ScalePairs(ctx, k)
}
